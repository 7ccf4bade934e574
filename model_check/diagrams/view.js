// Draws a run at one of its steps. It keeps no state of the run: page.js has that, and the actions.
"use strict";

const element = (name, text, className) => {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  return made;
};
const byId = (id) => document.getElementById(id);
const button = (text, onclick, className) =>
  Object.assign(element("button", text, className), { onclick });

// Replaces an element's children. An open menu stays open, and the focus stays in its place.
const fill = (id, parts) => {
  const holder = byId(id);
  const focused = document.activeElement;
  const place = [...holder.children].findIndex((part) => part.contains(focused));
  const opened = [...holder.querySelectorAll("details[open]")].map((menu) => menu.id);
  holder.replaceChildren(...parts);
  for (const menu of holder.querySelectorAll("details")) menu.open = opened.includes(menu.id);

  const part = holder.children[place];
  if (!part) return;
  const controls = [part, ...part.querySelectorAll("*")].filter((one) => one.tabIndex === 0);
  const same = controls.find((one) => one.textContent === focused.textContent) ?? controls[0];
  same?.focus({ preventScroll: true });
};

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

// Returns the name of the step before a position: "3", or "3+1" for a step that only sends.
const nameOf = (data, at) => data.steps[at - 1]?.name ?? "0";

const View = {
  drawn: null, // the run whose diagram is on the screen
  headsTransform: "",
  expanded: new Set(), // the processes whose whole state is shown

  // `state` is null if there is no run to show.
  show(state) {
    if (!state) {
      for (const id of ["name", "verdict", "step", "processes"]) byId(id).replaceChildren();
      document.title = "No run";
      return;
    }
    const { data, at } = state;
    if (data !== this.drawn) this.showRun(data);
    byId("at").textContent = `step ${nameOf(data, at)} of ${nameOf(data, data.steps.length)}`;
    byId("step").textContent = data.notes?.[at - 1] || this.describe(data, data.steps[at - 1]);
    byId("name").textContent = data.name;
    document.title = [data.verdict[0], data.name].filter(Boolean).join(" · ");
    byId("verdict").replaceChildren(...this.verdict(state));
    for (const part of byId("diagram").querySelectorAll("[data-step]")) {
      const number = Number(part.dataset.step);
      part.classList.toggle("later", number >= at && at < data.steps.length);
      part.classList.toggle("now", part.classList.contains("step") && number === at - 1);
    }
    this.showCards(state);
    this.showMore?.(state);
    byId("diagram").style.setProperty("--top", `${byId("diagram").offsetTop}px`);
    for (const place of [".end-of-run:not(.later)", ".now"])
      this.reveal(byId("diagram").querySelector(place));
  },

  // Draws what all steps of a run have in common.
  showRun(data) {
    this.drawn = data;
    this.drawDiagram(data);
    const symbols = data.legend.map(([caption, symbol]) => {
      const item = element("span", caption);
      const picture = `<svg class="run" viewBox="-1 -11 44 22">${symbol}</svg>`;
      item.insertAdjacentHTML("afterbegin", picture);
      return item;
    });
    const rows = "The outlined row took the last step. Step 4+1 follows step 4, and only sends.";
    const notation = element("details");
    notation.append(element("summary", "Notation"), `${rows} ${data.notation}`);
    byId("legend").replaceChildren(...symbols, notation);
  },

  // Redraws only the parts that differ from those on the screen: a long run has thousands.
  // The checker has made all parts, and has escaped their texts.
  drawDiagram({ frame, layers, lanes }) {
    const holder = element("div");
    holder.innerHTML = frame;
    const fresh = holder.firstChild;
    if (!byId("layers")) byId("diagram").replaceChildren(fresh.cloneNode(true));
    const [drawn, kept] = [byId("diagram").firstChild, byId("layers")];
    for (const { name, value } of fresh.attributes)
      if (drawn.getAttribute(name) !== value) drawn.setAttribute(name, value);
    drawn.style.minWidth = `${0.75 * drawn.viewBox.baseVal.width}px`; // so that it stays legible

    const parts = [...fresh.children];
    const place = parts.findIndex((part) => part.id === "layers");
    const isStyle = (part) => part.tagName === "style"; // a new one would restyle every part
    for (const part of [...drawn.children]) if (part !== kept && !isStyle(part)) part.remove();
    kept.before(...parts.slice(0, place).filter((part) => !isStyle(part)));
    kept.after(...parts.slice(place + 1));

    // The first layers are the lanes. Their heads are pinned above the scrolling diagram.
    const headless = layers.map((layer, at) => layer.slice(at < lanes.length ? 1 : 0));
    patch(kept, headless, (group, layer) => patch(group, layer, setMarkup));
    const heads = layers.slice(0, lanes.length).map(([head]) => head);
    const strip = '<rect y="24" width="100%" height="25" fill="var(--paper)"/>';
    drawn.insertAdjacentHTML("beforeend", `<g id="heads">${strip}${heads.join("")}</g>`);
    byId("heads").style.transform = this.headsTransform; // measuring it would cost a layout
  },

  pinHeads() {
    const { firstChild: drawn, scrollTop } = byId("diagram");
    const top = (scrollTop * drawn.viewBox.baseVal.width) / drawn.getBoundingClientRect().width;
    this.headsTransform = `translateY(${Math.max(0, top - 24)}px)`;
    byId("heads").style.transform = this.headsTransform;
  },

  // Says how the run ends. The diagram says so too, but it is too wide for a phone.
  verdict({ data, at }) {
    const [title, ...why] = data.verdict;
    if (!title) return [];
    const end = data.steps.length;
    const where = end ? `step ${nameOf(data, end)}` : "the initial state";
    if (at < end) return [element("div", `This run ends at ${where}: ${title}`, "ahead")];
    const by = end ? `, a step of ${data.lanes[data.steps.at(-1).lane]}` : "";
    const text = element("div", `✗ ${title} (at ${where}${by})`);
    text.append(...[...this.cycle(data), ...why].map((line) => element("span", line)));
    return [text];
  },

  cycle(data) {
    const end = data.steps.length;
    if (!data.loop) return [];
    return [`Steps ${nameOf(data, end - data.loop + 1)} to ${nameOf(data, end)} repeat forever.`];
  },

  describe(data, step) {
    if (!step) return "Nothing has happened yet.";
    const from = step.source === null ? "" : ` receives from ${data.lanes[step.source]}`;
    const effects = [...step.changes, step.refusal].filter(Boolean);
    const changes = effects.length ? ` → ${effects.join(", ")}` : "";
    return `${data.lanes[step.lane]}${from}: ${step.label}${changes}`;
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
  showCards(state) {
    const { data, at } = state;
    const looks = data.states[at]
      .map((place) => data.looks[place])
      .map((look) => ({ ...look, cells: look.cells.map((number) => data.cells[number]) }));
    const ends = this.columns(looks);
    const names = ends.map((end, column) => {
      const first = (ends[column - 1] ?? 0) + 1;
      return first < end ? `${first}–${end}` : `${end}`;
    });
    const widths = names.map((name) => `minmax(0, ${Math.max(2, 0.6 * name.length)}rem)`);
    byId("cluster").style.setProperty("--columns", widths.join(" "));
    byId("indices").replaceChildren(...names.map((name) => element("span", name)));
    fill("processes", looks.map((look, lane) => this.card(state, lane, look, ends)));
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

  card(state, lane, look, ends) {
    const { data, at } = state;
    const card = element("div", undefined, `card row k${(look.colour ?? 0) % 8}`);
    card.classList.add(`weight${look.weight}`);
    card.classList.toggle("changed", data.steps[at - 1]?.lane === lane);

    const name = element("button", `${data.lanes[lane]}: ${look.title}`, "name");
    if (look.note) name.append(element("small", look.note));
    name.setAttribute("aria-expanded", this.expanded.has(lane));
    name.onclick = () => {
      if (!this.expanded.delete(lane)) this.expanded.add(lane);
      name.setAttribute("aria-expanded", this.expanded.has(lane));
    };

    const fields = element("dl");
    for (const [field, value] of look.fields)
      fields.append(element("dt", field), element("dd", value));
    const log = look.badge || look.cells.length ? [this.log(look.cells, ends)] : [];
    card.append(name, ...log, ...(this.offer?.(state, card, lane) ?? []), fields);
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

  // Animates a message that has arrived. Nothing waits for that.
  fly({ source, lane, label }, speed) {
    if (source === null || reducedMotion) return;
    const transform = [source, lane].map((process) => {
      const { x, y } = byId("processes").children[process].firstChild.getBoundingClientRect();
      return `translate(${x}px, ${y}px)`;
    });
    const message = element("span", label, "letter");
    document.body.append(message);
    const timing = { duration: 600 / speed, easing: "ease-in-out" };
    message.animate({ transform }, timing).onfinish = () => message.remove();
  },
};

byId("diagram").onscroll = () => View.pinHeads();

// The browser scrolls a focused control into view, but knows nothing of the sticky header.
new ResizeObserver(([{ target }]) => {
  const isSticky = getComputedStyle(target).position === "sticky";
  const height = isSticky ? target.offsetHeight : 0;
  document.querySelector("main").style.setProperty("--header", `${height}px`);
}).observe(document.querySelector("header"));
