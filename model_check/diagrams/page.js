// Steps through a run or plays it: animates messages between processes, and fades later steps.
"use strict";
const element = (name, text, className) => {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  return made;
};
const byId = (id) => document.getElementById(id);
// Replaces an element's children, and keeps the keyboard focus in the same place.
const fill = (id, parts) => {
  const used = document.activeElement;
  const last = [...byId(id).children].findIndex((part) => part.contains(used));
  byId(id).replaceChildren(...parts);
  const part = byId(id).children[last];
  const offered = part ? [part, ...part.querySelectorAll("*")].filter((one) => one.tabIndex === 0) : [];
  const same = offered.find((one) => one.textContent === used.textContent) ?? offered[0];
  same?.focus({ preventScroll: true });
};
// Waits until no button is pressed: redrawing a pressed button would lose its click.
const released = async () => {
  while (document.querySelector("button:active")) await new Promise((go) => setTimeout(go, 30));
};
const button = (text, onclick, className) =>
  Object.assign(element("button", text, className), { onclick });
// Gives a group of SVG one child for each item, and calls `update` with each pair.
const patch = (group, items, update) => {
  const children = [...group.children];
  for (const child of children.splice(items.length)) child.remove();
  items.forEach((item, at) => {
    const made = children[at] ?? document.createElementNS("http://www.w3.org/2000/svg", "g");
    update(made, item);
    if (!children[at]) group.append(made);
  });
};
const setMarkup = (group, markup) => {
  if (group.markup !== markup) group.innerHTML = group.markup = markup;
};
const MAX_COLUMNS = 8; // in longer logs, adjacent equal entries share a column
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)").matches;

const Run = {
  data: null,
  at: 0,
  timer: 0, // the timeout for the next step, while playing
  speed: 1,
  open: new Set(), // processes whose whole state is shown

  show(data, at) {
    this.data = data;
    document.title = [data.verdict[0], data.name].filter(Boolean).join(" · ");
    byId("name").textContent = data.name;
    const [title = "", ...why] = data.verdict; // repeated here: the diagram is too wide for phones
    byId("verdict").replaceChildren(title, ...why.map((line) => element("span", line)));
    this.draw(data.frame, data.layers);
    const symbols = data.legend.map(([caption, symbol]) => {
      const item = element("span", caption);
      item.insertAdjacentHTML("afterbegin", `<svg class="run" viewBox="-1 -11 44 22">${symbol}</svg>`);
      return item;
    });
    const rows = "The outlined row took the last step. Step 4+1 follows step 4, and only sends.";
    const notation = document.createElement("details");
    notation.append(element("summary", "Notation"), `${rows} ${data.notation}`);
    byId("legend").replaceChildren(...symbols, notation);
    this.go(at ?? data.steps.length);
  },

  // Redraws only the parts that differ from those on the screen: a long run has thousands.
  // The checker has made all parts, and has escaped their texts.
  draw(frame, layers) {
    const holder = element("div");
    holder.innerHTML = frame;
    const fresh = holder.firstChild;
    if (!byId("layers")) byId("diagram").replaceChildren(fresh.cloneNode(true));
    const [drawn, kept] = [byId("diagram").firstChild, byId("layers")];
    for (const { name, value } of fresh.attributes)
      if (drawn.getAttribute(name) !== value) drawn.setAttribute(name, value);
    drawn.style.minWidth = `${0.75 * drawn.viewBox.baseVal.width}px`; // rather than scroll sideways
    const parts = [...fresh.children];
    const place = parts.findIndex((part) => part.id === "layers");
    const isStyle = (part) => part.tagName === "style"; // a new one would restyle every part
    for (const part of [...drawn.children]) if (part !== kept && !isStyle(part)) part.remove();
    kept.before(...parts.slice(0, place).filter((part) => !isStyle(part)));
    kept.after(...parts.slice(place + 1));
    const headless = layers.map((layer, at) => layer.slice(at < this.data.lanes.length ? 1 : 0));
    patch(kept, headless, (group, layer) => patch(group, layer, setMarkup));
    const strip = '<g id="heads"><rect y="24" width="100%" height="25" fill="var(--paper)"/></g>';
    drawn.insertAdjacentHTML("beforeend", strip); // it is pinned above the scrolling diagram
    const heads = layers.slice(0, this.data.lanes.length).map(([head]) => head);
    byId("heads").insertAdjacentHTML("beforeend", heads.join(""));
  },

  // Returns the position that the URL names: "#step=3", or "#step=3+1" for a send-only step.
  stepInUrl() {
    const name = /^#step=([\d+]+)$/.exec(location.hash)?.[1];
    return name && name !== "0" ? this.data.steps.findIndex((step) => step.name === name) + 1 : 0;
  },

  name(at) {
    return this.data.steps[at - 1]?.name ?? "0";
  },

  go(at) {
    const steps = this.data.steps;
    this.at = Math.max(0, Math.min(at, steps.length));
    const step = steps[this.at - 1];
    byId("at").textContent = `step ${this.name(this.at)} of ${this.name(steps.length)}`;
    byId("step").textContent = this.data.notes?.[this.at - 1] || this.describe(step);
    for (const part of byId("diagram").querySelectorAll("[data-step]")) {
      const number = Number(part.dataset.step);
      part.classList.toggle("later", number >= this.at && this.at < steps.length);
      part.classList.toggle("now", part.classList.contains("step") && number === this.at - 1);
    }
    history.replaceState(null, "", `#step=${this.name(this.at)}`);
    this.cards();
    this.moved?.();
    this.label();
  },

  describe(step) {
    if (!step) return "Nothing has happened yet.";
    const from = step.source === null ? "" : ` receives from ${this.data.lanes[step.source]}`;
    const effects = [...step.changes, step.refusal].filter(Boolean);
    const changes = effects.length ? ` → ${effects.join(", ")}` : "";
    return `${this.data.lanes[step.lane]}${from}: ${step.label}${changes}`;
  },

  // Scrolls only the diagram, so that the processes stay in view on a small screen.
  reveal(part) {
    const outer = byId("diagram").getBoundingClientRect();
    const inner = part?.getBoundingClientRect() ?? outer;
    const past = (from, to) => Math.min(from, 0) || Math.max(to, 0);
    byId("diagram").scrollBy(
      past(inner.left - outer.left - 50, inner.right - outer.right),
      past(inner.top - outer.top - 30, inner.bottom - outer.bottom + 10),
    );
  },

  // Draws a row for each process, with the logs aligned by index.
  cards() {
    const looks = this.data.states[this.at]
      .map((place) => this.data.looks[place])
      .map((look) => ({ ...look, cells: look.cells.map((number) => this.data.cells[number]) }));
    const ends = this.columns(looks);
    const names = ends.map((end, at) => {
      const first = (ends[at - 1] ?? 0) + 1;
      return first < end ? `${first}–${end}` : `${end}`;
    });
    const widths = names.map((name) => `minmax(0, ${Math.max(2, 0.6 * name.length)}rem)`);
    byId("cluster").style.setProperty("--columns", widths.join(" "));
    byId("indices").replaceChildren(...names.map((name) => element("span", name)));
    fill("processes", looks.map((look, lane) => this.card(lane, look, ends)));
    byId("diagram").style.setProperty("--top", `${byId("diagram").offsetTop}px`);
    for (const place of [".end-of-run:not(.later)", ".now"])
      this.reveal(byId("diagram").querySelector(place));
  },

  // Returns the last log index of each column.
  columns(looks) {
    const endsOf = (cells) => [...new Set(cells.map((cell) => cell.index))].sort((a, b) => a - b);
    const all = endsOf(looks.flatMap((look) => look.cells));
    const isLastOfItsKind = (cell, at, cells) =>
      ["text", "colour", "is_settled"].some((key) => cell[key] !== cells[at + 1]?.[key]);
    if (all.length <= MAX_COLUMNS) return all;
    return endsOf(looks.flatMap((look) => look.cells.filter(isLastOfItsKind)));
  },

  card(lane, look, ends) {
    const card = element("div", undefined, `card row k${(look.colour ?? 0) % 8} weight${look.weight}`);
    card.classList.toggle("changed", this.data.steps[this.at - 1]?.lane === lane);
    const toggle = () => {
      this.open[this.open.has(lane) ? "delete" : "add"](lane);
      this.cards();
    };
    const name = button(`${this.data.lanes[lane]}: ${look.title}`, toggle, "name");
    name.ariaExpanded = this.open.has(lane);
    const fields = element("dl");
    for (const [field, value] of look.fields)
      fields.append(element("dt", field), element("dd", value));
    card.append(name, ...(this.more?.(card, lane) ?? []), fields);
    if (look.badge || look.cells.length) name.after(this.log(look.cells, ends));
    return card;
  },

  log(cells, ends) {
    const log = element("p", undefined, "log");
    let first = 1; // a grid counts its columns from 1
    for (const cell of cells.filter(({ index }) => ends.includes(index))) {
      const shown = element("span", cell.text, `k${cell.colour % 8}`);
      shown.classList.toggle("settled", cell.is_settled);
      const next = ends.indexOf(cell.index) + 2;
      shown.title = cell.title;
      shown.style.gridColumn = `${first} / ${next}`;
      log.append(shown);
      first = next;
    }
    return log;
  },

  // Animates a message from one card to another.
  async fly({ source, lane, label }) {
    if (source === null || reducedMotion) return;
    const message = element("span", label, "letter");
    const transform = [source, lane].map((process) => {
      const { x, y } = byId("processes").children[process].firstChild.getBoundingClientRect();
      return `translate(${x}px, ${y}px)`;
    });
    document.body.append(message);
    const animation = message.animate({ transform }, { duration: 800 / this.speed, easing: "ease-in-out" });
    await animation.finished.finally(() => message.remove());
  },

  play(plays = !this.timer) {
    clearTimeout(this.timer);
    const pause = (1000 + 35 * byId("step").textContent.length) / this.speed;
    this.timer = plays ? setTimeout(() => this.tick(), pause) : 0;
    this.label();
  },

  async tick() {
    const turn = this.timer;
    const { steps, loop } = this.data;
    if (loop && this.at === steps.length) this.go(steps.length - loop); // a lasso repeats its cycle
    const step = steps[this.at];
    if (step) await this.fly(step);
    await released();
    if (this.timer !== turn) return; // the user has pressed a button meanwhile
    if (step) this.go(this.at + 1);
    const isOver = step ? this.at === steps.length && !loop : !(await this.extend?.());
    if (this.timer === turn) this.play(!isOver);
  },

  label() {
    const isOver = this.at === this.data?.steps.length;
    byId("play").textContent = this.timer ? "Pause" : isOver ? this.atEnd ?? "Play again" : "Play";
  },

  step(at) {
    this.play(false);
    this.go(at);
  },
};

const keys = {
  ArrowLeft: () => Run.step(Run.at - 1),
  ArrowRight: () => Run.step(Run.at + 1),
  Home: () => Run.step(0),
  End: () => Run.step(Run.data.steps.length),
};
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.altKey || event.metaKey || !keys[event.key] || !Run.data) return;
  event.preventDefault();
  keys[event.key]();
});
byId("first").onclick = keys.Home;
byId("back").onclick = keys.ArrowLeft;
byId("next").onclick = keys.ArrowRight;
byId("last").onclick = keys.End;
byId("play").onclick = () => {
  const isOver = Run.at === Run.data.steps.length;
  if (!Run.timer && !Run.extend && !Run.data.loop && isOver) Run.go(0);
  Run.play();
};
byId("speed").onclick = () => {
  Run.speed = Run.speed === 4 ? 0.5 : Run.speed * 2;
  byId("speed").textContent = `speed ${Run.speed}`;
};
byId("diagram").onscroll = () => {
  const { firstChild: drawn, scrollTop } = byId("diagram");
  const top = (scrollTop * drawn.viewBox.baseVal.width) / drawn.getBoundingClientRect().width;
  byId("heads").style.transform = `translateY(${Math.max(0, top - 24)}px)`;
};
byId("diagram").onclick = (event) => {
  const step = event.target.closest(".step");
  if (step) Run.step(Number(step.dataset.step) + 1);
};
// The browser scrolls a focused control into view, but knows nothing of the sticky header.
new ResizeObserver(([{ target }]) => {
  const isSticky = getComputedStyle(target).position === "sticky";
  byId("cluster").parentElement.style.setProperty("--header", `${isSticky * target.offsetHeight}px`);
}).observe(document.querySelector("header"));
const showError = (text) => {
  Run.play(false);
  byId("error").textContent = text;
};
addEventListener("error", (event) => showError(event.message));
addEventListener("unhandledrejection", (event) => showError(event.reason));
const embedded = byId("run").textContent.trim();
if (embedded) {
  Run.data = JSON.parse(embedded);
  Run.show(Run.data, location.hash ? Run.stepInUrl() : undefined);
}
