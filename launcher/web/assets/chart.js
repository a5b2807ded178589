// The functions in this file are the scales and axes of the charts, which are drawn in SVG.

// scale maps the range from low to high to the pixels from start to end.
function scale(low, high, start, end, logarithmic = false) {
  const f = logarithmic ? Math.log10 : (x) => x;
  const length = f(high) - f(low) || 1;
  const map = (x) => Math.round(10 * (start + ((f(x) - f(low)) / length) * (end - start))) / 10;
  return Object.assign(map, { low, high, start, end, logarithmic });
}

// padded returns the range from low to high with a margin on both sides.
function padded(low, high, logarithmic) {
  if (logarithmic) return padded(Math.log10(low), Math.log10(high), false).map((x) => 10 ** x);
  const margin = (high - low) * 0.06 || Math.abs(low) * 0.1 || 1;
  return [low - margin, high + margin];
}

// roundStep returns the smallest of 1, 2, 5, 10, 20 and so on that is at least x.
function roundStep(x) {
  const power = 10 ** Math.floor(Math.log10(x));
  return power * ([1, 2, 5].find((factor) => power * factor >= x) ?? 10);
}

function multiples(low, high, step) {
  const first = Math.ceil(low / step);
  const length = Math.min(50, Math.floor(high / step) - first + 1);
  return Array.from({ length }, (_, i) => Number(((first + i) * step).toPrecision(12)));
}

// ticks returns round values of a scale that are at least the given number of pixels apart.
function ticks(s, pixels, smallestStep = 0) {
  const most = Math.max(2, Math.abs(s.end - s.start) / pixels);
  if (s.logarithmic && s.high / s.low > 30) {
    const [low, high] = [Math.log10(s.low), Math.log10(s.high)];
    return multiples(low, high, Math.ceil((high - low) / most)).map((power) => Number(`1e${power}`));
  }
  return multiples(s.low, s.high, Math.max(smallestStep, roundStep((s.high - s.low) / most)));
}

// tickLabel formats a round value exactly.
function tickLabel(value) {
  const extreme = Math.abs(value) >= 1e6 || Math.abs(value) < 1e-3;
  const short = value.toExponential().replace("e+", "e");
  return extreme && short.length < String(value).length ? short : String(value);
}

// marginFor returns the width that the labels of a vertical axis need.
function marginFor(values, format) {
  return 14 + 7.5 * Math.max(3, ...values.map((value) => format(value).length));
}

// xAxis draws labels below the line at y. Each tick is a value, its text and optionally a tooltip.
function xAxis(x, y, labels) {
  const marks = labels.map(([value, text, tip]) => [
    h("line", { x1: x(value), x2: x(value), y1: y, y2: y + 4 }),
    h("text", { x: x(value), y: y + 18, "text-anchor": "middle", "data-tip": tip }, text),
  ]);
  return h("g.axis", h("line", { x1: x.start, x2: x.end, y1: y, y2: y }), marks);
}

// yAxis draws grid lines across x, with labels on their left.
function yAxis(x, y, values, format) {
  const lines = values.map((value) => [
    h("line", { x1: x.start, x2: x.end, y1: y(value), y2: y(value) }),
    h("text", { x: x.start - 8, y: y(value) + 4, "text-anchor": "end" }, format(value)),
  ]);
  return h("g.grid", lines);
}

function polyline(points) {
  return points.map(([x, y], i) => `${i ? "L" : "M"}${x} ${y}`).join("");
}

function chart(label, width, height, attributes, ...children) {
  return h("svg.chart", { width, height, viewBox: `0 0 ${width} ${height}`, role: "group", "aria-label": label, ...attributes }, children);
}

// legend draws a list of entries, each of which is a small drawing and its text.
function legend(entries) {
  const items = entries.filter(Boolean).map(([drawing, text]) => {
    return h("li", h("svg.chart", { width: 22, height: 14, viewBox: "-11 -7 22 14", "aria-hidden": "true" }, drawing), text);
  });
  return h("ul.legend", items);
}

function swatch(kind) {
  return h("rect", { class: kind, x: -6, y: -6, width: 12, height: 12, rx: 3 });
}

// siteClass returns the class that gives a site the same colour in all views.
function siteClass(name) {
  const index = page.overview.sites.findIndex((site) => site.site === name);
  return index < 0 ? "site-other" : `site-${index % 8}`;
}

function siteName(name) {
  return name && h("span.site-name", h("span.dot", { class: siteClass(name) }), name);
}

// cardWidth returns the width inside each of several cards in a row. It matches the class "columns".
function cardWidth(columns = 1) {
  const padding = innerWidth < 640 ? 26 : 42;
  return Math.floor((page.width - 16 * (columns - 1)) / columns) - padding;
}

function columns(n, ...children) {
  return h("div.columns", { style: `grid-template-columns: repeat(${n}, minmax(0, 1fr))` }, children);
}
