// The interactive explorer. The URL's path lists each step; an "x" part toggles a crash or a cut link.
const Explorer = {
  now: { path: "", choices: [] }, // the steps enabled in the displayed state

  async open(query, isNew, flight) {
    const [answer] = await Promise.all([fetch(`/run?${query}`), flight]);
    if (!answer.ok) {
      byId("verdict").textContent = await answer.text();
      return;
    }
    if (isNew) history.pushState(null, "", `?${query}`);
    Run.data = this.now = await answer.json();
    const autoplay = this.now.notes.length && !new URLSearchParams(query).has("path") && !location.hash;
    Run.show(Run.data, autoplay ? 0 : location.hash ? Run.stepInUrl() : undefined);
    if (autoplay && !reducedMotion) Run.play(true);
  },

  address(path, setup = Run.data.setup) {
    return new URLSearchParams({ setup, path });
  },

  go(path, flight) {
    return this.open(this.address(path), true, flight);
  },

  // Returns the path to the displayed state, extended by these parts.
  add(...parts) {
    return [this.now.path, ...parts].filter((part) => part !== "").join(".");
  },

  take(number) {
    const { process, source, label, crash } = this.now.choices[number];
    const flight = Run.fly({ source: source && Run.data.lanes.indexOf(source), lane: process, label });
    return this.go(this.add(number, crash ? `x${process}` : ""), flight);
  },

  // Returns whether a fault is active: its "x" part occurs an odd number of times.
  has(fault) {
    return this.now.path.split(".").filter((part) => part && part === fault).length % 2 === 1;
  },

  link(one, other) {
    return `x${Math.min(one, other)}-${Math.max(one, other)}`;
  },

  isOpen({ process, source }) {
    const link = source === null ? "" : this.link(process, Run.data.lanes.indexOf(source));
    return !this.has(`x${process}`) && !this.has(link);
  },

  // Returns the prefix of the path that leads to the displayed state.
  path() {
    let left = Run.at - Run.data.begun;
    const parts = Run.data.path.split(".").filter(Boolean);
    return parts.filter((part) => (part[0] === "x" ? left >= 0 : left-- > 0)).join(".");
  },

  async moved() {
    const { at, data } = Run;
    const violations = data.violated.filter((violation) => violation.at <= at);
    byId("verdict").textContent = violations
      .map((violation) => `✗ ${violation.title} was violated at step ${Run.name(violation.at)}`)
      .join("; ");
    const all = data.properties.length;
    propertyList.firstChild.textContent = `${all - violations.length} of ${all} properties hold`;
    propertyList.lastChild.replaceChildren(...data.properties.map((title) => element("li", title)));
    const path = this.path();
    if (path !== this.now.path || at < data.begun) {
      const answer = at < data.begun ? null : await fetch(`/run?${this.address(path)}`);
      await released();
      if (Run.at !== at || Run.data !== data) return;
      this.now = answer ? await answer.json() : { path: "past", choices: [] };
      Run.cards();
    }
    this.renderControls();
  },

  // Adds a button for each enabled step of a process to its card.
  offer(card, lane) {
    const offered = element("div", undefined, "steps");
    const fault = `x${lane}`;
    if (this.has(fault)) {
      card.classList.add("down");
      const start = element("button", "restart");
      start.onclick = () => this.go(this.add(fault));
      offered.append(element("p", "is down"), start);
    }
    this.now.choices.forEach((choice, number) => {
      if (choice.process !== lane || !this.isOpen(choice)) return;
      if (choice.crash || !(choice.idle || choice.again)) offered.append(this.button(choice, number));
    });
    card.append(offered);
  },

  button(choice, number, to = "") {
    const from = choice.source ? `from ${choice.source}${to}: ` : to && `${to}: `;
    const button = element("button", choice.crash ? "crash" : `${from}${choice.label}`);
    button.title = choice.title;
    button.classList.toggle("crash", choice.crash);
    button.onclick = () => this.take(number);
    return button;
  },

  // Renders the other controls: links, steps that change nothing, and other initial states.
  renderControls() {
    const { lanes, initial, steps } = Run.data;
    const links = lanes.flatMap((name, one) =>
      lanes.slice(one + 1).map((other, more) => {
        const fault = this.link(one, one + 1 + more);
        const button = element("button", `${name}-${other}`);
        button.setAttribute("aria-pressed", this.has(fault));
        button.onclick = () => this.go(this.add(fault));
        return button;
      }),
    );
    fill("links", links);
    const idle = element("details");
    idle.append(element("summary", "duplicate deliveries, and steps that change nothing"));
    this.now.choices.forEach((choice, number) => {
      if ((choice.idle || choice.again) && !choice.crash && this.isOpen(choice))
        idle.append(this.button(choice, number, ` to ${lanes[choice.process]}`));
    });
    const begin = initial.map((states, number) => {
      const button = element("button", states);
      button.onclick = () => this.open(this.address("", number), true);
      return button;
    });
    fill("rest", [idle, ...(steps.length ? [] : begin)]);
  },

  // Takes a random step that changes something. Prefers deliveries, and then leaders' actions.
  async randomStep() {
    const { looks, states, violated } = Run.data;
    const found = this.now.choices.flatMap((choice, number) =>
      choice.idle || choice.again || choice.crash || !this.isOpen(choice) ? [] : [{ ...choice, number }],
    );
    const sent = found.filter((choice) => choice.source !== null);
    const own = found.filter((choice) => choice.source === null);
    const weighted = own.flatMap((choice) =>
      Array(looks[states.at(-1)[choice.process]].weight ** 3).fill(choice),
    );
    const from = sent.length && (!own.length || Math.random() < 0.9) ? sent : weighted;
    if (from.length) await this.take(from[Math.floor(Math.random() * from.length)].number);
    else byId("step").textContent = "Nothing new can happen within these bounds.";
    return from.length > 0 && Run.data.violated.length === violated.length;
  },
};

const propertyList = element("details");
propertyList.id = "properties";
propertyList.append(element("summary"), element("ul"));
byId("keys").append(propertyList);
Run.atEnd = "Take random steps";
Run.more = (card, lane) => Explorer.offer(card, lane);
Run.moved = () => Explorer.moved();
Run.extend = () => Explorer.randomStep();
addEventListener("popstate", () => Explorer.open(location.search.slice(1)));
Explorer.open(location.search.slice(1));
