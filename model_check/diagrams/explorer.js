// The explorer: the actions that continue a run, and its controls.
//
// The run has a setup, steps and faults. A link (links.py) and a scenario file have the same parts.
// The state also has the `choices` at its position, once they have arrived from the server.

// --- Views of the state ---------------------------------------------------------------------------

const linesOf = (path) => path.split("\n").slice(0, -1);

const queryOf = ({ model, setup, faults, loop, reported, path }) => {
  const details = Object.entries({ model, faults, loop, reported }).filter(([, value]) => value);
  // The steps come last, so that a link which is cut off lacks some of them, and is refused.
  const parts = { setup, ...Object.fromEntries(details), steps: linesOf(path).length, path };
  return new URLSearchParams(parts).toString();
};

const fileOf = ({ data, at }) => {
  const { header, faults, loop, reported, path } = data;
  const shown = at < data.steps.length && `step ${nameOf(data, at)}`;
  const details = Object.entries({ faults, loop, reported, shown }).filter(([, value]) => value);
  return header + details.map(([name, value]) => `${name}: ${value}\n`).join("") + path;
};

// Returns the run up to the position. A search's finding is about the whole run, so it is left out.
const runSoFar = ({ data, at }) => {
  const length = Math.max(0, at - data.begun); // the steps before that are records of real nodes
  const steps = linesOf(data.path).slice(0, length);
  const faults = data.faults.split(".").filter((part) => parseInt(part) <= at - data.begun);
  const path = steps.map((step) => `${step}\n`).join("");
  return { model: data.model, setup: data.setup, faults: faults.join("."), path };
};

// Returns the active faults: those that have been switched an odd number of times. See faults.py.
const faultsAt = ({ data, at }) => {
  const active = new Set();
  for (const [, after, fault] of data.faults.matchAll(/(\d+)(x[\d-]+)/g))
    if (Number(after) <= at - data.begun && !active.delete(fault)) active.add(fault);
  return active;
};
const crashOf = (process) => `x${process}`;
const linkOf = (one, other) => `x${Math.min(one, other)}-${Math.max(one, other)}`;

// Returns the choices that no active fault prevents.
const unhindered = (state, choices) => {
  const faults = faultsAt(state);
  const isCut = ({ process, source }) =>
    source !== null && faults.has(linkOf(process, state.data.lanes.indexOf(source)));
  return choices.filter((choice) => !faults.has(crashOf(choice.process)) && !isCut(choice));
};

// --- Actions --------------------------------------------------------------------------------------

const load = async (query) => {
  const answer = await fetch(`/run?${query}`).catch(() => {
    throw new Error("The explorer's server does not answer. Start it again with the same --port.");
  });
  if (!answer.ok) throw new Error(await answer.text());
  return answer.json();
};

const knownChoices = ({ data, at, choices }) =>
  at === data.steps.length ? data.choices : at < data.begun ? [] : choices;

const withChoices = async (state) => {
  if (!state || knownChoices(state)) return state;
  const { choices } = await load(`${queryOf(runSoFar(state))}&only=choices`);
  return { ...state, choices };
};

// Continues from the position with a step, a fault that is switched, or both. Later steps go.
const extended = async (state, { step, fault }) => {
  const run = runSoFar(state);
  if (step) run.path += `${step}\n`;
  if (fault) run.faults += `${run.faults && "."}${linesOf(run.path).length}${fault}`;
  const data = await load(queryOf(run));
  return { data, at: data.steps.length, isNew: true, flies: Boolean(step) };
};

// The button may be of an earlier state, as at a double click. So its step is looked up again.
const taking = (step) => async (state) => {
  if (!state) return state;
  const choices = knownChoices(await withChoices(state));
  const choice = unhindered(state, choices).find((one) => one.step === step);
  if (!choice) return state;
  return extended(state, { step, fault: choice.crash && crashOf(choice.process) });
};

const switching = (fault, isActive) => (state) => {
  const isPossible = state && state.at >= state.data.begun;
  return isPossible && faultsAt(state).has(fault) !== isActive ? extended(state, { fault }) : state;
};

const beginning = (setup) => async (state) => {
  if (!state) return state;
  const run = { model: state.data.model, setup, path: "" };
  const data = await load(queryOf(run));
  return { data, at: data.steps.length, isNew: true };
};

// Returns a random step that changes something. Prefers deliveries, and then leaders' actions.
const randomChoice = (state) => {
  const { looks, states, lanes, choices } = state.data;
  const faults = faultsAt(state);
  const useful = unhindered(state, choices).filter(({ idle, crash }) => !idle && !crash);
  const messages = useful.filter(({ source, again }) => source !== null && !again);
  const actions = useful.filter(({ source }) => source === null);

  // A leader that is cut off would otherwise take nearly every step.
  const weightOf = (process) => {
    const isReached = (_, other) => !faults.has(crashOf(other)) && !faults.has(linkOf(process, other));
    const reachesMost = 2 * lanes.filter(isReached).length > lanes.length;
    return reachesMost ? 4 * looks[states.at(-1)[process]].weight ** 3 : 1;
  };
  const weighted = actions.flatMap((choice) => Array(weightOf(choice.process)).fill(choice));
  const delivers = messages.length && (!actions.length || Math.random() < 0.9);
  const from = delivers ? messages : actions.length ? weighted : useful; // retries come last
  return from[Math.floor(Math.random() * from.length)];
};

const randomStep = async (state) => {
  const choice = randomChoice(state);
  if (!choice) {
    Run.play(false);
    byId("step").textContent = "Nothing new can happen within these bounds and faults.";
    return state;
  }
  const next = await taking(choice.step)(state);
  if (next.data.violated.length > state.data.violated.length) Run.play(false);
  return next;
};

Object.assign(Run, {
  load,
  query: (data) => `?${queryOf(data)}`,
  beyondEnd: randomStep,
  atEnd: "Take random steps",

  // The choices are fetched only at rest, so that stepping through a run does not wait for them.
  onIdle() {
    const isMissing = this.state && !knownChoices(this.state);
    if (isMissing && !byId("error").textContent) this.dispatch(withChoices);
  },
});

// --- Controls -------------------------------------------------------------------------------------

const Controls = {
  choices: [], // the last that were known: the buttons stay until the present ones arrive

  // Returns the messages in flight to a process, and its actions.
  offer(state, card, lane) {
    this.choices = knownChoices(state) ?? this.choices;
    const isDown = faultsAt(state).has(crashOf(lane));
    card.classList.toggle("down", isDown);
    const own = this.choices.filter((choice) => choice.process === lane && !this.isFolded(choice));
    const offered = unhindered(state, own).toSorted((a, b) => a.again - b.again || b.sent - a.sent);
    const { messages = [], actions = [] } = Object.groupBy(offered, ({ source }) =>
      source === null ? "actions" : "messages",
    );
    const buttons = (choices) => choices.map((choice) => this.button(choice));
    return [
      this.menu("messages", lane, isDown ? ["is down"] : buttons(messages), 1, "older"),
      this.menu("actions", lane, isDown ? [this.restart(lane)] : buttons(actions), 5, "more"),
    ];
  },

  restart(lane) {
    return button("restart", ({ detail: clicks }) => {
      // It appears under the pointer, so it would get the second click of a double click.
      if (clicks < 2) Run.act(switching(crashOf(lane), false));
    });
  },

  // Shows the first buttons, and the others in a menu.
  menu(kind, lane, buttons, shown, others) {
    const steps = element("div", undefined, `steps ${kind}`);
    steps.append(...buttons.splice(0, shown));
    if (!buttons.length) return steps;
    const menu = element("details");
    menu.id = `${kind}-${lane}`;
    menu.name = "menu"; // only one is open at a time
    menu.append(element("summary", `${buttons.length} ${others}`), element("div", undefined, "menu"));
    menu.lastChild.append(...buttons);
    menu.lastChild.onclick = () => (menu.open = false);
    steps.append(menu);
    return steps;
  },

  // Returns whether a step is left off the cards. A new reply stays, even if it changes nothing.
  isFolded({ source, idle, again, crash }) {
    return idle && !crash && (source === null || again);
  },

  button({ step, source, again, label, effect, crash, idle, title }, receiver = "") {
    const from = source ? `${again ? "again " : ""}from ${source}` : "";
    const route = [from, receiver].filter(Boolean).join(" to ");
    const words = effect ? `${label} → ${effect}` : label;
    const text = crash ? "crash" : [route, words].filter(Boolean).join(": ");
    const made = button(text, () => Run.act(taking(step)), crash ? "crash" : idle && "idle");
    made.title = effect ? `${title} → ${effect}` : title;
    return made;
  },

  // Lists the violations so far, the newest first. The older ones had their values at their step.
  verdict(state) {
    const { data, at } = state;
    const found = data.violated.filter((one) => one.at <= at).toSorted((a, b) => b.at - a.at);
    const texts = found.map(({ title, at, values }) => {
      const text = element("div", `✗ ${title} was violated at step ${nameOf(data, at)}`);
      if (at === found[0].at) text.append(...values.map((line) => element("span", line)));
      return text;
    });
    if (at < data.steps.length || !(data.reported || data.loop)) return texts;
    const ending = element("div", data.reported && `✗ The search has reported: ${data.reported}`);
    ending.append(...View.cycle(data).map((line) => element("span", line)));
    return [ending, ...texts];
  },

  show(state) {
    this.showProperties(state);
    const { bounds } = state.data;
    const names = bounds.map((sentence) => sentence.split(":")[0]);
    const numbered = names.filter((name) => name !== "requests"); // that has no number to show
    this.list("bounds", `bounds: ${numbered.join(", ")}`, bounds);
    this.showLinks(state);
    this.showFolded(state);
    this.showRuns(state);
  },

  showProperties({ data, at }) {
    const violated = data.violated.filter((one) => one.at <= at);
    const all = data.properties.length;
    const holding = `${all - violated.length} of ${all} properties hold, counting “No step fails”`;
    this.list("properties", holding + (data.goals ? "; goals need a search" : ""), data.properties);
    for (const { property } of violated) {
      const item = byId("properties").lastChild.children[property];
      if (item) Object.assign(item, { className: "violated", textContent: `✗ ${item.textContent}` });
    }
  },

  list(id, summary, items) {
    byId(id).hidden = !items.length;
    byId(id).firstChild.textContent = summary;
    byId(id).lastChild.replaceChildren(...items.map((item) => element("li", item)));
  },

  showLinks(state) {
    const { lanes } = state.data;
    const faults = faultsAt(state);
    const links = [];
    for (let one = 0; one < lanes.length; one++) {
      for (let other = one + 1; other < lanes.length; other++) {
        const fault = linkOf(one, other);
        const isCut = faults.has(fault);
        const link = button(`${lanes[one]}-${lanes[other]}`, () => Run.act(switching(fault, !isCut)));
        link.setAttribute("aria-pressed", isCut);
        links.push(link);
      }
    }
    fill("links", links);
    byId("links").parentElement.hidden = !links.length;
  },

  showFolded(state) {
    const folded = unhindered(state, this.choices.filter(this.isFolded));
    const menu = element("details");
    menu.id = "folded";
    menu.append(element("summary", "deliveries and actions that change nothing"));
    menu.append(...folded.map((choice) => this.button(choice, state.data.lanes[choice.process])));
    fill("rest", [menu]);
  },

  // Shows the ways to start again, and to save the run.
  showRuns(state) {
    const { initial, setup, model, header } = state.data;
    const select = byId("initial");
    if ([...select.options].map((option) => option.value).join() !== initial.join())
      select.replaceChildren(...initial.map((name) => new Option(name, name)));
    select.value = setup;
    select.parentElement.hidden = !initial.length;
    byId("restart").href = `?${queryOf({ model, setup, path: "" })}`;
    byId("save").hidden = header === null;
    byId("save").href = `data:text/plain;charset=utf-8,${encodeURIComponent(fileOf(state))}`;
  },
};

View.offer = (state, card, lane) => Controls.offer(state, card, lane);
View.verdict = (state) => Controls.verdict(state);
View.showMore = (state) => Controls.show(state);
byId("initial").onchange = ({ target }) => Run.act(beginning(target.value));
