// A report has no server. fromSnapshot answers the page's requests from the embedded data instead.
function fromSnapshot([view, task], query) {
  query = new URLSearchParams(query);
  if (!view) return snapshot.overview;
  if (task) return snapshotDetail(Number(task));
  if (view === "tasks") return snapshotTasks(query);
  if (view === "timeline") return snapshotTimeline(query);
  if (view === "results") {
    const none = { metrics: [], missing: snapshot.overview.done };
    return snapshot.results.find((results) => results.metric === query.get("metric")) ?? snapshot.results[0] ?? none;
  }
  return snapshot[view];
}

function snapshotDetail(number) {
  const detail = snapshot.details.find((d) => d.task === number);
  const row = snapshot.tasks.rows.find((r) => r.task === number);
  if (!detail && !row) throw new Error(`This report does not include the task. Use zorilla ui ${snapshot.overview.run} to see every task.`);
  return detail ?? { ...row, param_names: snapshot.tasks.params.map((p) => p.name), omitted: true };
}

// snapshotTasks filters and sorts the embedded rows in the same way as the server does for all rows.
function snapshotTasks(query) {
  const all = snapshot.tasks;
  const paramOf = (row, name) => row.params[all.params.findIndex((p) => p.name === name)];
  const column = (row, name) => {
    if (name === "state" && row.outdated && query.get("state") === "outdated") return "outdated";
    if (name.startsWith("metric.")) return metricOf(row, name.slice("metric.".length));
    if (name.startsWith("param.")) return paramOf(row, name.slice("param.".length));
    return name === "result" ? row.error || row.result : row[name];
  };
  const filters = [...query].filter(([key]) => /^(state|site|failure|param\..*)$/.test(key));
  const text = query.get("text")?.toLowerCase() ?? "";
  const isNumber = /^\d+$/.test(text);
  const details = new Map(snapshot.details.map((d) => [d.task, d]));
  const isFound = (row) => {
    const d = details.get(row.task);
    const hidden = isNumber ? [] : [row.result, row.extracted, d?.stdout.text, d?.stderr.text];
    const texts = [row.host, lastLineOf(row), ...(row.params ?? []), ...hidden];
    const numbers = isNumber ? [row.task, ...Object.values(row.metrics ?? {})] : [];
    return numbers.includes(Number(text)) || texts.some((t) => t?.toLowerCase().includes(text));
  };
  const rows = all.rows.filter((row) => (!text || isFound(row)) && filters.every(([key, value]) => String(column(row, key)) === value));
  const unsearched = text && !isNumber ? all.rows.filter((row) => row.run && !details.has(row.task)).length : 0;

  const sort = query.get("sort") ?? "task";
  const sign = query.get("order") === "desc" ? -1 : 1;
  const numeric = rows.every((row) => !Number.isNaN(Number(column(row, sort) ?? 0)));
  rows.sort((a, b) => {
    let [x, y] = [column(a, sort), column(b, sort)];
    if (x == null || y == null) return (x == null) - (y == null);
    if (numeric) [x, y] = [Number(x), Number(y)];
    return sign * ((x > y) - (x < y));
  });
  const offset = Number(query.get("offset"));
  return { ...all, unsearched, matched: rows.length, included: all.rows.length, rows: rows.slice(offset, offset + Number(query.get("limit"))) };
}

// snapshotTimeline cuts a window out of the embedded timeline.
function snapshotTimeline(query) {
  const whole = snapshot.timeline;
  const from = Number(query.get("from"));
  const to = Number(query.get("to")) || whole.end_s;
  const buckets = Number(query.get("buckets"));
  const cut = (values) => {
    const at = (i) => Math.floor(((from + ((i + 0.5) / buckets) * (to - from)) / whole.end_s) * values.length);
    return Array.from({ length: buckets }, (_, i) => values[at(i)] ?? 0);
  };
  const bars = whole.bars.filter((bar) => bar.start_s <= to && bar.start_s + bar.seconds >= from);
  return {
    ...whole,
    from_s: from,
    to_s: to,
    series: whole.series.map((series) => ({ ...series, values: cut(series.values) })),
    slots: cut(whole.slots),
    waits: whole.waits.filter((wait) => wait.from_s < to && wait.to_s > from),
    marks: whole.marks.filter((mark) => mark.at_s >= from && mark.at_s <= to),
    tasks: whole.bars.length ? bars.length : whole.tasks,
    bars,
  };
}
