// The interactive explorer. Its URL has the label of each step, and the faults: see links.py.
const Explorer = {
  now: { path: "", faults: "", choices: [] }, // the run up to the displayed state, and its next steps
  last: Promise.resolve(), // the user's last action, after which the next one begins

  // Returns the server's data for a query, or shows why there is none.
  async load(query) {
    try {
      const answer = await fetch(`/run?${query}`);
      if (answer.ok) return await answer.json();
      showError(await answer.text());
    } catch {
      showError("The explorer's server does not answer. Start it again with the same --port.");
    }
  },

  async open(query, isNew, flight) {
    const [data] = await Promise.all([this.load(query), flight]);
    if (!data) return;
    await released();
    const hasPath = new URLSearchParams(query).has("path");
    if (isNew) history.pushState(null, "", `?${this.address(data)}`);
    else if (hasPath) history.replaceState(null, "", `?${this.address(data)}${location.hash}`);
    Run.data = this.now = data;
    const autoplay = data.notes.some(Boolean) && !hasPath && !location.hash;
    Run.show(data, autoplay ? 0 : location.hash ? Run.stepInUrl() : undefined);
    if (autoplay && !reducedMotion) Run.play(true);
  },

  address({ setup = Run.data.setup, path, faults }) {
    return new URLSearchParams({ setup, path, ...(faults && { faults }) });
  },

  // Continues from the displayed state with a step, a fault that begins or ends, or both.
  extend({ step, fault }, flight) {
    const act = () => {
      const path = this.now.path + (step ? `${step}\n` : "");
      const toggled = fault && `${path.split("\n").length - 1}${fault}`;
      const faults = [this.now.faults, toggled].filter(Boolean).join(".");
      return this.open(this.address({ path, faults }), true, flight);
    };
    byId("error").textContent = "";
    return (this.last = this.last.then(act).catch(showError));
  },

  take({ step, process, source, label, crash }) {
    const flight = Run.fly({ source: source && Run.data.lanes.indexOf(source), lane: process, label });
    return this.extend({ step, fault: crash ? `x${process}` : "" }, flight);
  },

  // Returns whether a fault is active: it is listed an odd number of times.
  has(fault) {
    const listed = this.now.faults.split(".").map((part) => part.replace(/^\d+/, ""));
    return listed.filter((part) => part && part === fault).length % 2 === 1;
  },

  link(one, other) {
    return `x${Math.min(one, other)}-${Math.max(one, other)}`;
  },

  isOpen({ process, source }) {
    const link = source === null ? "" : this.link(process, Run.data.lanes.indexOf(source));
    return !this.has(`x${process}`) && !this.has(link);
  },

  // Returns the steps and the faults that lead to the displayed state.
  displayed() {
    const length = Run.at - Run.data.begun;
    const steps = Run.data.path.split("\n").slice(0, length);
    const faults = Run.data.faults.split(".").filter((part) => parseInt(part) <= length);
    return { path: steps.map((step) => `${step}\n`).join(""), faults: faults.join(".") };
  },

  async moved() {
    const { at, data } = Run;
    const violations = data.violated.filter((violation) => violation.at <= at);
    byId("verdict").replaceChildren(...violations.toSorted((a, b) => b.at - a.at).map(this.violation));
    const all = data.properties.length;
    const summary = `${all - violations.length} of ${all} properties hold, counting “No step fails”`;
    this.list("properties", summary, data.properties);
    for (const { property } of violations) {
      const item = byId("properties").lastChild.children[property];
      if (item) Object.assign(item, { className: "violated", textContent: `✗ ${item.textContent}` });
    }
    const bounds = data.bounds
      .map((sentence) => sentence.split(":")[0])
      .filter((name) => name !== "requests") // its sentence has no number to show
      .join(", ");
    this.list("bounds", `bounds: ${bounds}`, data.bounds);
    const past = { path: "past", faults: "", choices: [] }; // among the recorded steps of real nodes
    const shown = at < data.begun ? past : this.displayed();
    byId("processes").ariaBusy = shown.path !== this.now.path; // it offers another state's steps
    if (shown.path !== this.now.path) {
      const loaded = shown === past ? past : await this.load(`${this.address(shown)}&only=choices`);
      await released();
      if (Run.at !== at || Run.data !== data) return;
      this.now = loaded ?? past;
      byId("processes").ariaBusy = false;
      Run.cards();
    }
    this.renderControls();
  },

  // Describes a violation. Only the newest have their values: the others had them at their step.
  violation({ title, at, values }, _, [newest]) {
    const text = element("div", `✗ ${title} was violated at step ${Run.name(at)}`);
    if (at === newest.at) text.append(...values.map((line) => element("span", line)));
    return text;
  },

  list(id, summary, items) {
    byId(id).hidden = !items.length;
    byId(id).firstChild.textContent = summary;
    byId(id).lastChild.replaceChildren(...items.map((item) => element("li", item)));
  },

  // Returns the messages in flight to a process, newest first, and its actions.
  offer(card, lane) {
    const fault = `x${lane}`;
    card.classList.toggle("down", this.has(fault));
    const [messages, actions] = [[], []];
    const own = this.now.choices.filter((choice) => choice.process === lane && this.isOpen(choice));
    for (const choice of own.filter((one) => !this.isFolded(one)).sort((a, b) => b.sent - a.sent))
      (choice.source === null ? actions : messages).push(this.button(choice));
    if (this.has(fault)) {
      messages.push("is down");
      actions.push(button("restart", () => this.extend({ fault })));
    }
    return [this.menu("messages", messages, 1, "older"), this.menu("actions", actions, 5, "more")];
  },

  // Shows the first buttons, and the others in a menu.
  menu(kind, buttons, shown, others) {
    const steps = element("div", undefined, `steps ${kind}`);
    steps.append(...buttons.splice(0, shown));
    if (!buttons.length) return steps;
    const menu = Object.assign(element("details"), { name: "menu" }); // only one is open at a time
    menu.append(element("summary", `${buttons.length} ${others}`), element("div", undefined, "menu"));
    menu.lastChild.append(...buttons);
    steps.append(menu);
    return steps;
  },

  // Returns whether a step is left off the cards. A reply that will change nothing stays on them.
  isFolded({ source, idle, again, crash }) {
    return source === null ? idle && !crash : again;
  },

  button(choice, to = "") {
    const from = choice.source ? `from ${choice.source}${to}: ` : to && `${to}: `;
    const kind = choice.crash ? "crash" : choice.idle && "idle";
    const text = choice.crash ? "crash" : `${from}${choice.label}`;
    return Object.assign(button(text, () => this.take(choice), kind), { title: choice.title });
  },

  // Renders the other controls: links, folded steps, other initial states, and saving.
  renderControls() {
    const { lanes, initial, steps, header, path, faults } = Run.data;
    const links = lanes.flatMap((name, one) =>
      lanes.slice(one + 1).map((other, more) => {
        const fault = this.link(one, one + 1 + more);
        const link = button(`${name}-${other}`, () => this.extend({ fault }));
        return Object.assign(link, { ariaPressed: this.has(fault) });
      }),
    );
    fill("links", links);
    const idle = element("details");
    idle.append(element("summary", "duplicate deliveries, and actions that change nothing"));
    const folded = this.now.choices.filter((one) => this.isFolded(one) && this.isOpen(one));
    idle.append(...folded.map((choice) => this.button(choice, ` to ${lanes[choice.process]}`)));
    const begin = initial.map((setup) =>
      button(setup, () => this.open(this.address({ setup, path: "" }), true)),
    );
    fill("rest", [idle, ...(steps.length ? [] : begin)]);
    byId("save").hidden = header === null;
    const scenario = header + (faults && `faults: ${faults}\n`) + path;
    byId("save").href = `data:text/plain;charset=utf-8,${encodeURIComponent(scenario)}`;
    byId("restart").href = `?${this.address({ path: "" })}`;
  },

  // Returns whether a process and those that it reaches are a majority of all.
  reachesMost(process) {
    const { lanes } = Run.data;
    const reached = lanes.filter((_, other) => !this.has(`x${other}`) && !this.has(this.link(process, other)));
    return 2 * reached.length > lanes.length;
  },

  // Takes a random step that changes something. Prefers deliveries, and then leaders' actions.
  async randomStep() {
    const { looks, states, violated } = Run.data;
    const found = this.now.choices.filter(
      (choice) => !(choice.idle || choice.again || choice.crash) && this.isOpen(choice),
    );
    const sent = found.filter((choice) => choice.source !== null);
    const own = found.filter((choice) => choice.source === null);
    const weightOf = (process) => // a leader that is cut off would otherwise take nearly every step
      this.reachesMost(process) ? 4 * looks[states.at(-1)[process]].weight ** 3 : 1;
    const weighted = own.flatMap((choice) => Array(weightOf(choice.process)).fill(choice));
    const from = sent.length && (!own.length || Math.random() < 0.9) ? sent : weighted;
    if (from.length) await this.take(from[Math.floor(Math.random() * from.length)]);
    else byId("step").textContent = "Nothing new can happen within these bounds.";
    return from.length > 0 && Run.data.violated.length === violated.length;
  },
};

Run.atEnd = "Take random steps";
Run.more = (card, lane) => Explorer.offer(card, lane);
Run.moved = () => Explorer.moved();
Run.extend = () => Explorer.randomStep();
addEventListener("popstate", () => {
  byId("error").textContent = "";
  Explorer.open(location.search.slice(1));
});
Explorer.open(location.search.slice(1));
