const timeSteps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200, 86400];

// Each kind of incident has a symbol, a name for the legend, and a function that describes several of them.
const markKinds = {
  "pilot-died": ["M-5 -5L5 5M5 -5L-5 5", "pilot died", (n) => `${plural(n, "pilot")} died`],
  "worker-lost": ["M-5 -4H5L0 5Z", "workers lost", (n) => `${plural(n, "worker")} lost`],
  "worker-replaced": ["M-5 4H5L0 -5Z", "workers replaced", (n) => `${plural(n, "worker")} replaced`],
  "taken-over": ["M0 -6L6 0L0 6L-6 0Z", "launcher attached", () => "another launcher took over"],
};

let selection = null; // the pixels that the reader is dragging across

function timelineRequest(query) {
  query.set("buckets", Math.max(50, Math.round(cardWidth() / 2)));
  return query;
}

function timelineView(line, o) {
  if (line.series.length === 0 && line.waits.length === 0) {
    return empty("Nothing has run", o.state === "running" ? "The timeline starts when a pilot is queued or a worker starts." : "The run ended before a worker started.");
  }
  const width = cardWidth();
  const x = scale(line.from_s, line.to_s, width < 500 ? 44 : 76, width - 24);
  const zoomed = page.route.query.has("to");
  const buttons = h("div.buttons",
    h("button", { "aria-label": "Zoom in", onclick: () => moveWindow(line, 0, 0.4) }, "+"),
    h("button", { "aria-label": "Zoom out", disabled: !zoomed, onclick: () => moveWindow(line, 0, 2.5) }, "−"),
    h("button", { "aria-label": "Earlier", disabled: !zoomed, onclick: () => moveWindow(line, -0.5, 1) }, "←"),
    h("button", { "aria-label": "Later", disabled: !zoomed, onclick: () => moveWindow(line, 0.5, 1) }, "→"),
    h("button", { disabled: !zoomed, onclick: () => setWindow(line, 0, Infinity) }, "Whole run"));
  const kinds = Object.keys(markKinds).filter((kind) => line.marks.some((mark) => mark.kind === kind));
  const key = legend([
    ...line.series.map((series) => [swatch(siteClass(series.site)), series.site || "other sites"]),
    !o.name && [h("path.capacity", { d: "M-10 0H10" }), "slots"],
    line.waits.length > 0 && [h("path.wait.site-other", { d: "M-10 0H10" }), "waiting in the queue"],
    ...kinds.map((kind) => [h("path.mark", { class: kind, d: markKinds[kind][0] }), markKinds[kind][1]]),
  ]);
  return [
    card(o.name ? "Slots" : "Busy workers", [h("span.wide-only", "drag to zoom"), buttons], workersChart(line, x, width), key),
    h("div", !o.name && tasksCard(line, o, x, width)),
    h("div", line.marks.length > 0 && card("Incidents", "", incidentsTable(line))),
  ];
}

function setWindow(line, from, to) {
  const length = Math.max(0.005, to - from);
  from = Math.max(0, Math.min(from, line.end_s - length));
  location.hash = length >= line.end_s ? here({ from: null, to: null }) : here({ from: from.toFixed(4), to: (from + length).toFixed(4) });
}

// moveWindow shifts the window by a share of its length, and multiplies its length by factor.
function moveWindow(line, shift, factor) {
  const length = line.to_s - line.from_s;
  const middle = line.from_s + length * (0.5 + shift);
  setWindow(line, middle - (length * factor) / 2, middle + (length * factor) / 2);
}

function timeTicks(x) {
  const least = ((x.high - x.low) * 80) / (x.end - x.start);
  const step = (least > 1 && timeSteps.find((s) => s >= least)) || roundStep(least);
  return multiples(x.low, x.high, step).map((t) => [t, elapsed(t, step)]);
}

// zoomHandlers returns the attributes of a chart that zooms by dragging and with the keys +, -, ← and →. If the
// pointer is not on an element with its own tooltip, describe returns the tooltip for a time.
function zoomHandlers(line, x, describe) {
  const pixel = (event) => Math.max(x.start, Math.min(x.end, event.clientX - event.currentTarget.getBoundingClientRect().left));
  const time = (at) => x.low + ((at - x.start) / (x.end - x.start)) * (x.high - x.low);
  const moves = { "+": [0, 0.4], "=": [0, 0.4], "-": [0, 2.5], ArrowLeft: [-0.25, 1], ArrowRight: [0.25, 1] };
  return {
    class: "zoom",
    tabindex: 0,
    onkeydown: (event) => {
      if (moves[event.key] && !event.ctrlKey && !event.metaKey && !event.altKey) moveWindow(line, ...moves[event.key]);
    },
    onpointerdown: (event) => {
      if (event.button === 0) selection = { from: pixel(event), to: pixel(event) };
    },
    onpointermove: (event) => {
      if (selection && event.buttons === 0) selection = null;
      if (selection) {
        selection.to = pixel(event);
        if (Math.abs(selection.to - selection.from) > 5) event.currentTarget.setPointerCapture(event.pointerId);
        render();
      }
      if (describe && !event.target.closest("[data-tip]")) {
        event.preventDefault();
        showTip(describe(time(pixel(event))), event.clientX, event.clientY);
      }
    },
    onpointerup: () => {
      const { from, to } = selection ?? {};
      selection = null;
      render();
      if (Math.abs(to - from) > 5) setWindow(line, time(Math.min(from, to)), time(Math.max(from, to)));
    },
  };
}

function selectionBox(height) {
  const { from, to } = selection ?? { from: 0, to: 0 };
  return h("rect.selection", { x: Math.min(from, to), width: Math.abs(to - from), y: 0, height });
}

function workersChart(line, x, width) {
  const buckets = line.slots.length;
  const edge = (i) => x(x.low + (i / buckets) * (x.high - x.low));
  const totals = [line.slots.map(() => 0)];
  for (const series of line.series) totals.push(totals.at(-1).map((sum, i) => sum + series.values[i]));
  const busiest = Math.max(1, ...totals.at(-1));
  const highest = Math.max(busiest, Math.min(2 * busiest, Math.max(...line.slots)));
  const top = line.marks.length ? 58 : 10;
  const bottom = top + (width < 500 ? 190 : 270);
  const y = scale(0, highest * 1.05, bottom, top);
  const steps = (values) => values.flatMap((value, i) => [edge(i), edge(i + 1)].map((at) => [at, Math.max(top, y(value))]));
  const areas = line.series.map((series, i) => {
    return h("path.area", { class: siteClass(series.site), d: `${polyline(steps(totals[i + 1]).concat(steps(totals[i]).reverse()))}Z` });
  });
  const queues = [...new Set(line.waits.map((wait) => wait.site))];
  const height = bottom + 30 + 20 * queues.length;
  const describe = (time) => {
    const i = Math.min(buckets - 1, Math.floor(((time - x.low) / (x.high - x.low)) * buckets));
    const sites = line.series.map((series) => `${series.site || "other sites"}: ${number(series.values[i], 3)}`);
    return [elapsed(time, (x.high - x.low) / 50), ...sites.reverse(), `slots: ${number(line.slots[i], 3)}`].join("\n");
  };
  return chart("Busy workers over time, stacked by site", width, height, zoomHandlers(line, x, describe),
    yAxis(x, y, ticks(y, 45, 1), count),
    areas,
    h("path.capacity", { d: polyline(steps(line.slots)) }),
    xAxis(x, bottom, timeTicks(x)),
    line.waits.map((wait) => waitBar(wait, x, bottom + 38 + 20 * queues.indexOf(wait.site))),
    queues.map((site, i) => h("text.faint", { x: x.start - 8, y: bottom + 42 + 20 * i, "text-anchor": "end" }, shorten(site, x.start / 7.5))),
    markers(line.marks, x, bottom),
    selectionBox(bottom));
}

function waitBar(wait, x, y) {
  const from = x(Math.max(wait.from_s, x.low));
  const to = Math.max(from + 2, x(Math.min(wait.to_s, x.high)));
  const tip = `${wait.site}: pilots queued for ${duration(wait.to_s - wait.from_s)}` + (wait.reason ? `\n${wait.reason}` : "");
  return h("path.wait", { class: siteClass(wait.site), d: `M${from} ${y}H${to}`, "data-tip": tip });
}

// markers draws the incidents above the chart, in a row for each kind. A label is left out if it would overlap.
function markers(marks, x, bottom) {
  const rows = { "pilot-died": 10, "taken-over": 10, "worker-lost": 28, "worker-replaced": 46 };
  return marks.map((mark, i) => {
    const [symbol, , describe] = markKinds[mark.kind];
    const at = x(mark.at_s);
    const text = describe(mark.count);
    const neighbours = marks.filter((other, j) => j !== i && rows[other.kind] === rows[mark.kind]).map((other) => x(other.at_s));
    const needed = 16 + 6.5 * text.length;
    const fitsRight = at + needed < x.end + 24 && !neighbours.some((other) => other >= at && other < at + needed);
    const fitsLeft = at - needed > 0 && !neighbours.some((other) => other <= at && other > at - 2 * needed);
    const tip = [`${elapsed(mark.at_s, 0.1)} ${text}`, [mark.site, mark.host].filter(Boolean).join(": "), mark.text];
    return h("g", { "data-tip": tip.filter(Boolean).join("\n"), transform: `translate(${at} ${rows[mark.kind]})` },
      h("path.mark-line", { class: mark.kind, d: `M0 6V${bottom - rows[mark.kind]}` }),
      h("path.mark", { class: mark.kind, d: symbol }),
      (fitsRight || fitsLeft) && h("text.mark-label", { x: fitsRight ? 11 : -11, y: 4, "text-anchor": fitsRight ? "start" : "end" }, text));
  });
}

function tasksCard(line, o, x, width) {
  const unit = o.sweep ? "task" : "worker";
  const title = o.sweep ? "Tasks" : "Workers";
  if (line.bars.length > 0) {
    const states = Object.keys(taskStates).filter((state) => state !== "done" && line.bars.some((bar) => bar.state === state));
    const key = legend([[swatch("site-other"), "done, in the site's colour"], ...states.map((state) => [swatch(`bar ${state}`), state])]);
    return card(title, `${plural(line.tasks, unit)} in this period`, barsChart(line, x, width, unit), key);
  }
  let text = `No ${unit} ran in this period.`;
  if (line.tasks > 0) text = `${plural(line.tasks, unit)} ran in this period. Zoom in to see each of them.`;
  if (line.tasks > 0 && snapshot) text = `The ${plural(line.tasks, unit)} do not fit in a report. To see each, use zorilla ui.`;
  return card(title, "", h("p.muted", text));
}

function barsChart(line, x, width, unit) {
  const laneHeight = Math.max(3, Math.min(18, Math.floor(520 / line.lanes.length)));
  const tops = [];
  const hosts = [];
  let y = 0;
  line.lanes.forEach((lane, i) => {
    const previous = line.lanes[i - 1];
    if (lane.site !== previous?.site || lane.host !== previous?.host) {
      y += laneHeight > 5 ? 6 : 1;
      hosts.push({ ...lane, top: y });
    }
    tops.push(y);
    y += laneHeight;
    hosts.at(-1).bottom = y;
  });
  const labels = hosts.filter((host) => host.bottom - host.top >= 11).map((host) => {
    const attributes = { x: x.start - 8, y: (host.top + host.bottom) / 2 + 4, "text-anchor": "end", "data-tip": `${host.site}: ${host.host}` };
    return h("text.faint", attributes, shorten(host.host ?? "", x.start / 7.5));
  });
  const bars = line.bars.map((bar) => {
    const lane = line.lanes[bar.lane];
    const from = x(Math.max(bar.start_s, x.low));
    const length = x(Math.min(bar.start_s + bar.seconds, x.high)) - from;
    const rect = h("rect.bar", {
      class: bar.state === "done" ? siteClass(lane.site) : bar.state,
      x: from,
      y: tops[bar.lane],
      width: Math.max(0.7, length - 1),
      height: laneHeight - (laneHeight > 5 ? 2 : 1),
      rx: length > 8 && laneHeight > 8 ? 2 : 0,
      "data-tip": `${unit} ${bar.task}: ${bar.state}\n${duration(bar.seconds)} on ${lane.host}`,
      onclick: () => (location.hash = here({ task: bar.task })),
    });
    const label = String(bar.task);
    const fits = laneHeight >= 15 && length > 10 + 7 * label.length;
    return [rect, fits && h("text.bar-label", { class: bar.state, x: from + 5, y: tops[bar.lane] + laneHeight / 2 + 3 }, label)];
  });
  return chart(`Single ${unit}s over time, by host`, width, y + 34, zoomHandlers(line, x), labels, bars, xAxis(x, y + 6, timeTicks(x)), selectionBox(y + 6));
}

function incidentsTable(line) {
  return table(
    [
      { title: "Time", cell: (mark) => elapsed(mark.at_s, 0.1), class: "fit figure" },
      { title: "Incident", cell: (mark) => markKinds[mark.kind][2](mark.count), class: "fit" },
      { title: "Site", cell: (mark) => siteName(mark.site), class: "fit" },
      { title: "First host", cell: (mark) => mark.host, class: "fit" },
      { title: "Reason", cell: (mark) => mark.text, class: "clip" },
    ],
    line.marks,
  );
}
