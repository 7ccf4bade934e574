// The state of the page, and the actions that step through its run.
//
// The state is `{ data, at }`: a run, and how many of its steps are shown. An action is a function
// from the state to the next one. Actions are taken one at a time, in the order of their arrival,
// so each sees the result of the one before. The page and its URL are drawn from the state.

const Run = {
  state: null,
  queue: Promise.resolve(),
  waiting: 0, // the actions in the queue
  timer: 0, // the timeout for the next step, while playing
  speed: 1,

  // Takes an action of the user, which ends the playback.
  act(action) {
    this.play(false);
    return this.dispatch((state) => {
      byId("error").textContent = "";
      return action(state);
    });
  },

  dispatch(action) {
    const take = async () => {
      const next = await action(this.state);
      await released();
      if (next !== this.state) this.commit(next);
    };
    this.count(+1);
    this.queue = this.queue.then(take).catch(showError).finally(() => this.count(-1));
    return this.queue;
  },

  count(change) {
    this.waiting += change;
    if (!this.waiting) this.onIdle?.();
    byId("processes").setAttribute("aria-busy", this.waiting > 0);
  },

  // An action may add `isNew` for an entry in the browser's history, and `flies` for an animation.
  commit(next) {
    const { isNew, flies, ...state } = next ?? {};
    this.state = next && state;
    this.showInUrl(isNew);
    View.show(this.state);
    this.label();
    if (flies) View.fly(state.data.steps[state.at - 1], this.speed);
  },

  showInUrl(isNew) {
    clearTimeout(this.urlTimer);
    if (!this.state) return; // the URL that has failed stays, so that it can be corrected
    const { data, at } = this.state;
    const url = new URL(`${this.query?.(data) ?? ""}#step=${nameOf(data, at)}`, location);
    if (url.href === location.href) return;
    try {
      history[isNew ? "pushState" : "replaceState"](null, "", url);
    } catch {
      // A browser allows only so many changes in a row, which a held key exceeds.
    }
    if (url.href !== location.href) this.urlTimer = setTimeout(() => this.showInUrl(isNew), 1000);
  },

  // Follows the URL, at the start and whenever the user has changed it.
  open({ mayPlay } = {}) {
    const { search, hash } = location;
    clearTimeout(this.urlTimer);
    this.act(async () => {
      try {
        const data = await this.load(search.slice(1));
        const plays = mayPlay && data.plays && !hash;
        if (plays && !reducedMotion && this.waiting === 1) this.play(true);
        return { data, at: plays ? 0 : positionIn(data, hash) };
      } catch (error) {
        showError(error);
        return null;
      }
    });
  },

  load: () => JSON.parse(byId("run").textContent),

  play(plays) {
    clearTimeout(this.timer);
    const pause = (1600 + 35 * byId("step").textContent.length) / this.speed;
    this.timer = plays ? setTimeout(() => this.tick(), pause) : 0;
    this.label();
  },

  // Takes the next step of the playback, unless the user has acted since it was due.
  async tick() {
    const turn = this.timer;
    await this.dispatch((state) => (this.timer === turn ? this.advance(state) : state));
    if (this.timer === turn) this.play(true);
  },

  advance(state) {
    const { steps, loop } = state.data;
    if (state.at === steps.length && !loop) return this.beyondEnd(state);
    const at = 1 + (state.at < steps.length ? state.at : steps.length - loop); // a lasso repeats
    if (at === steps.length && !loop) this.play(false);
    return { data: state.data, at, flies: true };
  },

  beyondEnd: (state) => moveTo(state, 0),
  atEnd: "Play again",

  label() {
    const { data, at } = this.state ?? {};
    const isOver = data && at === data.steps.length && !data.loop;
    byId("play").textContent = this.timer ? "Pause" : isOver ? this.atEnd : "Play";
  },
};

// Waits until no control is pressed: redrawing it would lose its click.
const released = async () => {
  while (document.querySelector("main :is(button, summary):active"))
    await new Promise((resume) => setTimeout(resume, 30));
};

const showError = (error) => {
  Run.play(false);
  byId("error").textContent = error.message ?? error;
};

// Returns the position that "#step=3" names; or else the one at which the run was saved.
const positionIn = (data, hash) => {
  const name = hash ? decodeURIComponent(hash).replace(/^#step=/, "") : data.shown;
  if (!name) return data.steps.length;
  const at = data.steps.findIndex((step) => step.name === name) + 1;
  if (at || name === "0") return at;
  throw new Error(`This run has no step ${name}: its last is ${nameOf(data, data.steps.length)}.`);
};

const moveTo = (state, wanted) => {
  const at = Math.max(0, Math.min(wanted, state.data.steps.length));
  return at === state.at ? state : { data: state.data, at };
};
const move = (where) => () => Run.act((state) => state && moveTo(state, where(state.at)));

const keys = {
  Home: (byId("first").onclick = move(() => 0)),
  ArrowLeft: (byId("back").onclick = move((at) => at - 1)),
  ArrowRight: (byId("next").onclick = move((at) => at + 1)),
  End: (byId("last").onclick = move(() => Infinity)),
  Escape() {
    for (const menu of document.querySelectorAll("details[open]")) {
      if (menu.contains(document.activeElement)) menu.firstChild.focus();
      menu.open = false;
    }
  },
};
addEventListener("keydown", (event) => {
  const { target, key } = event;
  const scrollsSideways = target === byId("diagram") && target.scrollWidth > target.clientWidth;
  const hasOwnKeys = scrollsSideways || target.tagName === "SELECT";
  if (event.ctrlKey || event.altKey || event.metaKey || !keys[key] || !Run.state) return;
  if (hasOwnKeys && key !== "Escape") return;
  event.preventDefault();
  keys[key]();
});

byId("play").onclick = () => {
  Run.play(!Run.timer);
  if (Run.timer) Run.tick();
};
byId("speed").onclick = () => {
  Run.speed = Run.speed === 4 ? 0.5 : Run.speed * 2;
  byId("speed").textContent = `speed ${Run.speed}`;
};
byId("diagram").onclick = ({ target }) => {
  const step = target.closest(".step");
  if (step) move(() => Number(step.dataset.step) + 1)();
};
// Whoever opens a menu or a state wants to read it, so the playback stops for that too.
addEventListener("click", ({ target }) => {
  if (target.closest("summary, select, .name")) Run.play(false);
});
addEventListener("popstate", () => Run.open());
addEventListener("error", (event) => showError(event.message));
addEventListener("DOMContentLoaded", () => Run.open({ mayPlay: true }));
