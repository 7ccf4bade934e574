// Takes over from a story: the address has each step, and after an "x" what goes down or is cut.
const Explorer = {
  now: { path: "", choices: [] }, // what can happen at the step that is shown

  async open(query, isNew, flight) {
    const [answer] = await Promise.all([fetch(`/run?${query}`), flight]);
    if (!answer.ok) {
      by("verdict").textContent = await answer.text();
      return;
    }
    if (isNew) history.pushState(null, "", `?${query}`);
    Run.data = this.now = await answer.json();
    const tells = this.now.notes.length && !new URLSearchParams(query).has("path") && !location.hash;
    Run.show(Run.data, tells ? 0 : location.hash ? Run.wanted() : undefined);
    if (tells && !isStill) Run.play(true);
  },

  address(path, setup = Run.data.setup) {
    return new URLSearchParams({ setup, path });
  },

  go(path, flight) {
    return this.open(this.address(path), true, flight);
  },

  // Adds to the run that ends at the step that is shown.
  add(...parts) {
    return [this.now.path, ...parts].filter((part) => part !== "").join(".");
  },

  take(number) {
    const { process, source, label, crash } = this.now.choices[number];
    const flight = Run.fly({ source: source && Run.data.lanes.indexOf(source), lane: process, label });
    return this.go(this.add(number, crash ? `x${process}` : ""), flight);
  },

  // What was down or cut by an odd number of "x".
  has(trouble) {
    return this.now.path.split(".").filter((part) => part && part === trouble).length % 2 === 1;
  },

  link(one, other) {
    return `x${Math.min(one, other)}-${Math.max(one, other)}`;
  },

  isOpen({ process, source }) {
    const way = source === null ? "" : this.link(process, Run.data.lanes.indexOf(source));
    return !this.has(`x${process}`) && !this.has(way);
  },

  // The part of the address up to the step that is shown.
  path() {
    let left = Run.at - Run.data.begun;
    const parts = Run.data.path.split(".").filter(Boolean);
    return parts.filter((part) => (part[0] === "x" ? left >= 0 : left-- > 0)).join(".");
  },

  async moved() {
    const { at, data } = Run;
    const wrong = data.violated.filter((claim) => claim.at <= at);
    by("verdict").textContent = wrong
      .map((claim) => `✗ ${claim.title} is violated since step ${Run.name(claim.at)}`)
      .join("; ");
    const all = data.claims.length;
    claims.firstChild.textContent = `${all - wrong.length} of ${all} properties hold`;
    claims.lastChild.replaceChildren(...data.claims.map((claim) => element("li", claim)));
    const path = this.path();
    if (path !== this.now.path || at < data.begun) {
      const answer = at < data.begun ? null : await fetch(`/run?${this.address(path)}`);
      await released();
      if (Run.at !== at || Run.data !== data) return;
      this.now = answer ? await answer.json() : { path: "past", choices: [] };
      Run.cards();
    }
    this.rest();
  },

  // What a process can do now, in its card.
  offer(card, lane) {
    const offered = element("div", undefined, "steps");
    const trouble = `x${lane}`;
    if (this.has(trouble)) {
      card.classList.add("down");
      const start = element("button", "start it again");
      start.onclick = () => this.go(this.add(trouble));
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

  // What can be done besides: cut links, take a step that changes nothing, begin otherwise.
  rest() {
    const { lanes, initial, steps } = Run.data;
    const links = lanes.flatMap((name, one) =>
      lanes.slice(one + 1).map((other, more) => {
        const trouble = this.link(one, one + 1 + more);
        const button = element("button", `${name}-${other}`);
        button.setAttribute("aria-pressed", this.has(trouble));
        button.onclick = () => this.go(this.add(trouble));
        return button;
      }),
    );
    fill("links", links);
    const idle = element("details");
    idle.append(element("summary", "messages that arrive again, steps that change nothing"));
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

  // One of the steps that do something: messages come first, who leads acts more often.
  async chance() {
    const { looks, states, violated } = Run.data;
    const found = this.now.choices.flatMap((choice, number) =>
      choice.idle || choice.again || choice.crash || !this.isOpen(choice) ? [] : [{ ...choice, number }],
    );
    const sent = found.filter((choice) => choice.source !== null);
    const own = found.filter((choice) => choice.source === null);
    const often = own.flatMap((choice) =>
      Array(looks[states.at(-1)[choice.process]].weight ** 3).fill(choice),
    );
    const from = sent.length && (!own.length || Math.random() < 0.9) ? sent : often;
    if (from.length) await this.take(from[Math.floor(Math.random() * from.length)].number);
    else by("step").textContent = "Nothing new can happen within these bounds.";
    return from.length > 0 && Run.data.violated.length === violated.length;
  },
};

const claims = element("details");
claims.id = "claims";
claims.append(element("summary"), element("ul"));
by("keys").append(claims);
Run.atEnd = "Let chance go on";
Run.more = (card, lane) => Explorer.offer(card, lane);
Run.moved = () => Explorer.moved();
Run.goOn = () => Explorer.chance();
addEventListener("popstate", () => Explorer.open(location.search.slice(1)));
Explorer.open(location.search.slice(1));
