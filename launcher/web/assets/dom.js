// A view is a function that returns a tree of plain objects, which patch applies to the document. Strings
// become text nodes, so text from other machines is never parsed as HTML. Patching keeps the focus, the
// selection and the scroll position while the page updates.

const svgNamespace = "http://www.w3.org/2000/svg";

// h describes an element. The name may have classes, as in "div.card.wide". Attributes are optional. Children
// may be strings, numbers, elements and arrays. Null, undefined and false are left out.
function h(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const isAttributes = children[0]?.constructor === Object && !children[0].tag;
  const attributes = isAttributes ? children.shift() : {};
  attributes.class = [...classes, attributes.class].filter(Boolean).join(" ") || null;
  children = children.flat(Infinity).filter((child) => child != null && child !== false && child !== "");
  return { tag, attributes, children };
}

// patch makes the children of parent match the descriptions.
function patch(parent, children) {
  const inSVG = parent.namespaceURI === svgNamespace;
  let node = parent.firstChild;
  for (const child of children) {
    const key = child.tag ? `${child.tag} ${child.attributes.key ?? ""}` : "#text";
    if (node?.patchKey !== key) {
      const fresh = create(child, inSVG);
      fresh.patchKey = key;
      if (node) {
        node.replaceWith(fresh);
      } else {
        parent.append(fresh);
      }
      node = fresh;
    }
    if (!child.tag) {
      if (node.data !== String(child)) node.data = child;
    } else if (node.patchAttributes !== child.attributes) { // otherwise it is the same description as last time
      patch(node, child.children);
      setAttributes(node, child.attributes);
    }
    node = node.nextSibling;
  }
  while (node) {
    const next = node.nextSibling;
    node.remove();
    node = next;
  }
}

function create(child, inSVG) {
  if (!child.tag) return document.createTextNode("");
  if (inSVG || child.tag === "svg") return document.createElementNS(svgNamespace, child.tag);
  return document.createElement(child.tag);
}

function setAttributes(node, attributes) {
  const old = node.patchAttributes ?? {};
  node.patchAttributes = attributes;
  for (const name in { ...old, ...attributes }) {
    const value = attributes[name];
    if (name === "key" || value === old[name]) continue;
    if (name.startsWith("on")) {
      // Unlike the property onclick, a listener that returns false does not cancel the event.
      node.removeEventListener(name.slice(2), old[name]);
      node.addEventListener(name.slice(2), value);
    } else if (name === "value") {
      node.value = value ?? "";
    } else if (name === "style") {
      node.style.cssText = value ?? ""; // the content security policy forbids the attribute
    } else if (value == null || value === false) {
      node.removeAttribute(name);
    } else {
      node.setAttribute(name, value === true ? "" : value);
    }
  }
}

// closeDialog closes a dialog without calling its handler from onDismiss. A dialog reports its closing late, so that
// handler would close the next one that the reader opens.
function closeDialog(dialog) {
  dialog.ownCloses = (dialog.ownCloses ?? 0) + 1;
  dialog.close();
}

// onDismiss returns a listener for a dialog's close events, which calls f if the reader has closed it, as with Escape.
function onDismiss(f) {
  return ({ target: dialog }) => {
    if (dialog.ownCloses > 0) {
      dialog.ownCloses--;
    } else if (!dialog.open) { // otherwise the reader has already opened the next one
      f();
    }
  };
}

// showTip shows a tooltip next to a point in the window. An empty text hides it.
function showTip(text, x, y) {
  const tip = document.querySelector(".tip");
  tip.hidden = !text;
  if (!text) return;
  tip.textContent = text;
  const left = Math.max(8, Math.min(x + 14, innerWidth - tip.offsetWidth - 24));
  const top = y + tip.offsetHeight + 24 > innerHeight ? y - tip.offsetHeight - 12 : y + 16;
  tip.style.cssText = `left: ${left}px; top: ${top}px`;
}

// The following functions describe the parts that several views use.

// shortened draws a text of at most the given length. The tooltip of a longer one has all of it.
function shortened(text, length) {
  return text.length > length ? h("span", { "data-tip": text }, shorten(text, length)) : text;
}

function card(title, aside, ...children) {
  return h("section.card", h("div.card-head", h("h2", title), h("div.aside", aside)), children);
}

function empty(title, ...children) {
  return h("div.empty", h("h2", title), h("p", children));
}

function notice(kind, ...children) {
  return h("div.notice", { class: kind, role: kind === "bad" ? "alert" : null }, children);
}

function stat(label, value, detail) {
  return h("div.stat", h("div.label", label), h("div.value", value), h("div.detail", detail));
}

// meter draws a bar. Each part is a class and a share of total.
function meter(label, total, ...parts) {
  const bars = parts.map(([kind, value]) => {
    const width = `width: ${Math.min(100, (100 * value) / (total || 1))}%`;
    return h("span", { class: value > 0 ? kind : "none", style: width });
  });
  return h("div.meter", { role: "img", "aria-label": label }, bars);
}

// Each state has a symbol, so that it can be recognized without its colour.
const symbols = { good: "✓", bad: "✕", busy: "▶", warn: "!", idle: "○" };

function badge(kind, text) {
  return h("span.badge", { class: kind }, h("span.symbol", { "aria-hidden": "true" }, symbols[kind]), text);
}

// table draws rows. A column has a title, a function that returns a row's cell, and optionally a class.
function table(columns, rows, rowAttributes = () => ({})) {
  columns = columns.filter(Boolean);
  const head = columns.map((c) => h("th", { class: c.class, scope: "col", "aria-sort": c.sorted }, c.title));
  const body = rows.map((row) => h("tr", rowAttributes(row), columns.map((c) => h("td", { class: c.class }, c.cell(row)))));
  return h("div.scroll", h("table", h("thead", h("tr", head)), h("tbody", body)));
}

// rowLink returns the attributes of a table row that opens an address when it is clicked.
function rowLink(href) {
  const onclick = (event) => {
    if (!event.target.closest("a") && getSelection().isCollapsed) location.hash = href;
  };
  return { class: "link", onclick };
}

// select draws a menu of options, each of which is a value, its text and optionally a tooltip.
function select(label, value, options, onchange) {
  const items = options.map(([option, text, title]) => h("option", { value: option, title }, text));
  const attributes = { key: options.length, value, onchange: (event) => onchange(event.target.value) };
  return h("label.field", h("span", label), h("select", attributes, items));
}

// withFlags marks the flags in a sentence as code.
function withFlags(text) {
  return text.split(/(--[a-z]+ \w+)/).map((part, i) => (i % 2 ? h("code.fit", part) : part));
}

// message draws a warning, or one part of an error. Its hints get their own lines.
function message({ site, text, hints = [] }) {
  return [h("div.text", site ? `site ${site}: ${text}` : text), hints.map((hint) => h("div.hint", hint))];
}
