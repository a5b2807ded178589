const pageSize = 50;
const maxMetricColumns = 6;
const maxPreviews = 12;
const maxPreviewBytes = 20e6;

// taskStates has the kind of badge for each state of a task.
const taskStates = { done: "good", failed: "bad", running: "busy", waiting: "idle", skipped: "idle", cancelled: "idle", dropped: "idle", stopped: "warn" };

function tasksRequest(query) {
  query.set("limit", pageSize);
  return new URLSearchParams([...query, ...selectorQuery(selectorWords(query.get("select")))]);
}

// metricOf returns one of a task's metrics. Its name comes from the task, and may be "constructor".
function metricOf(task, name) {
  return Object.hasOwn(task.metrics ?? {}, name) ? task.metrics[name] : null;
}

// hasColumns reports whether a task's last line is shown as metrics, and not as text.
function hasColumns(task) {
  return task.metrics && (task.result?.trimStart().startsWith("{") || Number.isFinite(Number(task.result)));
}

// lastLineOf returns the text in a task's column "Last line".
function lastLineOf(task) {
  return task.error || (hasColumns(task) ? "" : task.result);
}

function taskLink(number) {
  return h("a.figure", { href: here({ task: number }) }, number);
}

function taskBadge(task) {
  if (task.outdated) return badge("warn", "outdated");
  return badge(taskStates[task.state], task.state === "failed" && task.exit ? `exit ${task.exit}` : stateName(task.state));
}

function stateName(state) {
  return state === "waiting" && page.overview.state !== "running" ? "unfinished" : state;
}

function tasksView(tasks, o) {
  const unit = o.sweep ? "task" : "worker";
  const offset = Number(page.route.query.get("offset"));
  const shown = tasks.rows.length ? `${count(offset + 1)}–${count(offset + tasks.rows.length)} of ${count(tasks.matched)}` : "";
  const turn = (by) => (location.hash = here({ offset: Math.max(0, offset + by) || null }));
  const pager = h("div.buttons",
    h("button", { "aria-label": "Previous page", disabled: offset === 0, onclick: () => turn(-pageSize) }, "←"),
    h("button", { "aria-label": "Next page", disabled: offset + pageSize >= tasks.matched, onclick: () => turn(pageSize) }, "→"));
  const none = h("p.muted.none", `No ${unit} matches. `, h("a", { href: link("tasks") }, "Clear the filters"), ".");
  const subset = tasks.included < tasks.total && notice("busy",
    `This report lists ${count(tasks.included)} of the ${plural(tasks.total, unit)}: failed, best, slowest and first ones. ` +
    "The counts and the charts cover all of them, and so does tasks.csv.");
  const unsearched = tasks.unsearched > 0 && notice("busy", `For ${plural(tasks.unsearched, unit)}, the search covers only the last line of the output.`);
  return [
    h("div", tasks.failures.length > 0 && failuresCard(tasks, unit)),
    card(o.sweep ? "Tasks" : "Workers", [h("span.figure", shown), pager],
      h("div", subset, unsearched),
      filters(tasks),
      !snapshot && o.sweep && selectionBar(tasks, o),
      tasks.rows.length ? tasksTable(tasks, o) : none),
  ];
}

function failuresCard(tasks, unit) {
  const rows = tasks.failures.map((group) => {
    const current = page.route.query.get("failure") === String(group.id);
    return h("li", h("a", { href: link("tasks", { failure: current ? null : group.id }), "aria-current": current ? "true" : null },
      h("strong.figure", `${count(group.count)} ×`), h("span.error", h("span.mono", group.error), group.varies && h("span.small.muted", " and the same with other numbers")),
      h("span.small.muted.wide-only", `first in ${unit} ${group.task}`)));
  });
  const more = tasks.more_failures > 0 && h("p.muted", `${plural(tasks.more_failures, "smaller group")} not shown.`);
  return card("Failures", `${plural(tasks.states.failed, unit)}, grouped by the last error line`, h("ul.failures", rows), more);
}

// filterKeys returns the keys of the address that narrow the list of tasks.
function filterKeys() {
  return [...page.route.query.keys()].filter((key) => !["sort", "order", "offset", "task"].includes(key));
}

function setFilter(key) {
  return (value) => location.replace(here({ [key]: value, offset: null }));
}

function filterInput(label, key, attributes) {
  // The field keeps its own text while it has the focus, because the address follows the typing with a delay.
  const typing = document.activeElement?.name === key;
  const value = typing ? document.activeElement.value : page.route.query.get(key) ?? "";
  return h("label.field", h("span", label), h("input", { name: key, value, oninput: (event) => setFilter(key)(event.target.value), ...attributes }));
}

function filters(tasks) {
  const query = page.route.query;
  const menu = (label, key, options) => select(label, query.get(key) ?? "", [["", "all"], ...options], setFilter(key));
  const states = Object.keys(taskStates).filter((state) => tasks.states[state] > 0 || state === query.get("state"));
  if (tasks.outdated > 0 || query.get("state") === "outdated") states.push("outdated");
  const params = tasks.params.map((p) => {
    const key = `param.${p.name}`;
    return p.values ? menu(p.name, key, p.values.map((value) => [value, shorten(value, 40), value])) : filterInput(p.name, key, { placeholder: "exact value" });
  });
  return h("div.filters",
    filterInput("Search", "text", { type: "search", placeholder: "number or text", "aria-keyshortcuts": "/" }),
    select("State", query.get("state") ?? "", [["", "all"], ...states.map((s) => [s, stateName(s)])], setFilter("state")),
    menu("Site", "site", tasks.sites.map((site) => [site, site])),
    params,
    filterKeys().length > 0 && h("a.clear", { href: link("tasks") }, "Clear filters"));
}

function tasksTable(tasks, o) {
  const sort = page.route.query.get("sort") ?? "task";
  const descending = page.route.query.get("order") === "desc";
  const column = (title, key, cell, kind) => {
    const sorted = key === sort ? (descending ? "descending" : "ascending") : null;
    const href = here({ sort: key, order: sorted === "ascending" ? "desc" : null, offset: null });
    return { title: h("a", { href }, title, sorted && (descending ? " ↓" : " ↑")), sorted, cell, class: kind };
  };
  const metrics = tasks.metrics.filter((name) => !tasks.params.some((p) => p.name === name)).slice(0, maxMetricColumns);
  const lastLine = (task) => {
    const text = lastLineOf(task);
    return text && h("span", { class: task.error && "bad-text", "data-tip": text }, text);
  };
  return table(
    [
      column(o.sweep ? "Task" : "Rank", "task", (task) => taskLink(task.task), "fit"),
      column("State", "state", (task) => [taskBadge(task), task.retries && h("span.small.muted", ` attempt ${task.retries + 1}`)], "fit"),
      ...tasks.params.map((p, i) => column(p.name, `param.${p.name}`, (task) => shortened(task.params[i], 40), "fit mono")),
      ...metrics.map((name) => column(name, `metric.${name}`, (task) => number(metricOf(task, name)), "number")),
      o.earlier_run && { title: "Run", cell: (task) => h("span.mono", task.run), class: "fit" },
      column("Site", "site", (task) => siteName(task.site), "fit"),
      column("Host", "host", (task) => shortened(task.host ?? "", 24), "fit"),
      column("Time", "seconds", (task) => task.seconds && duration(task.seconds), "number"),
      column("CPU", "cpu_s", (task) => task.cpu_s && duration(task.cpu_s), "number"),
      column("Memory", "memory", (task) => task.memory && bytes(task.memory), "number"),
      column("Last line", "result", lastLine, "mono clip"),
    ],
    tasks.rows,
    (task) => rowLink(here({ task: task.task })),
  );
}

// taskDialog draws the panel with one task, which any view can open.
function taskDialog() {
  const number = page.overview && page.route.query.get("task");
  // The dialog reports its closing late, when the reader may have opened another view.
  const close = () => parseRoute().query.has("task") && location.replace(here({ task: null }));
  const attributes = {
    key: "task",
    "aria-labelledby": "task-title",
    onclose: onDismiss(close),
    onclick: (event) => event.target === event.currentTarget && close(),
  };
  const d = page.detail;
  const error = page.errors.detail;
  return h("dialog.panel", attributes, number && h("div.panel-inner",
    h("div.card-head",
      h("h2", { id: "task-title" }, `${page.overview.sweep ? "Task" : "Worker"} ${Number(number)} `, d && taskBadge(d)),
      h("button", { autofocus: true, onclick: close }, "Close")),
    h("div", error && notice("bad", error.message)),
    d && taskDetail(d)));
}

function taskDetail(d) {
  const facts = [
    ...(d.param_names ?? []).map((name, i) => [name, h("span.mono", d.params[i])]),
    ...Object.entries(d.metrics ?? {}).filter(([name]) => !d.param_names?.includes(name)).map(([name, value]) => [name, number(value, 6)]),
    ["Extracted", d.extracted && h("span.mono", d.extracted)],
    ["Run", d.run && h("span.mono", d.run)],
    ["Changed since", d.outdated],
    ["Site", siteName(d.site)],
    ["Host", d.host],
    ["Started", d.start_s != null && `${elapsed(d.start_s, 0.1)} into the run`],
    ["Earlier attempts", d.retries],
    ["Time", d.seconds && duration(d.seconds)],
    ["CPU time", d.cpu_s && duration(d.cpu_s)],
    ["Peak memory", d.memory && bytes(d.memory)],
  ];
  const list = h("dl", facts.filter(([, value]) => value).map(([name, value]) => h("div", h("dt", name), h("dd", value))));
  const head = [h("div", d.error && notice("bad", h("span.mono", d.error)), d.problem && notice("warn", d.problem)), list];
  if (page.overview.out_gone && d.problem) return head;
  if (d.state === "skipped") return [head, h("p.muted", "The task was skipped, because the sweep no longer names it.")];
  if (d.state === "waiting" && page.overview.sweep) return [head, h("p.muted", "The task has no output, because it has not finished in this run.")];
  if (d.omitted || !d.stdout) {
    const command = h("code", `zorilla logs ${page.overview.run} ${d.task}`);
    return [head, d.result && h("pre", d.result), h("p.muted", "This report does not include the output. To see it, run ", command, ".")];
  }
  return [head, outputSection(d, "stdout", "Standard output"), outputSection(d, "stderr", "Standard error"), filesSection(d)];
}

function fileAddress(d, path) {
  return `api/runs/${page.route.run}/tasks/${d.task}/files/${path.split("/").map(encodeURIComponent).join("/")}`;
}

function outputSection(d, stream, title) {
  const output = d[stream];
  const saved = !snapshot && output.size > 0 && !(d.state === "running" && page.overview.sweep);
  const size = output.skipped ? `the last ${bytes(output.size - output.skipped)} of ${bytes(output.size)}` : bytes(output.size);
  const aside = [d.state === "running" && !snapshot && badge("busy", "live"), size, saved && h("a", { href: fileAddress(d, stream) }, "Download")];
  return h("section", h("div.section-head", h("h3", title), h("div.aside", aside)),
    output.size > 0 && h("pre", { key: d.task, tabindex: 0, "aria-label": title }, terminalText(output.text)));
}

function filesSection(d) {
  const images = d.files.filter((file) => !snapshot && /\.(png|jpe?g|gif|webp|bmp)$/i.test(file.path) && file.size <= maxPreviewBytes);
  const previews = images.slice(0, maxPreviews).map((file) => {
    const src = `${fileAddress(d, file.path)}?size=${file.size}`; // the size makes the browser load a changed file again
    return h("figure", h("a", { href: src, target: "_blank" }, h("img", { src, alt: file.path })), h("figcaption", file.path));
  });
  const rows = d.files.map((file) => {
    const name = snapshot ? file.path : h("a", { href: fileAddress(d, file.path), download: true }, file.path);
    return h("li", h("span.mono", name), h("span.figure.muted", bytes(file.size)));
  });
  const none = d.state === "running" ? "they arrive when it ends" : !d.moved_to && "none";
  return h("section", h("div.section-head", h("h3", "Files"), h("div.aside", d.files.length ? count(d.files.length) + (d.more_files ? " or more" : "") : none)),
    h("div.previews", previews),
    h("ul.files", rows),
    d.moved_to && h("p.muted", "At the end of the run, result files are moved to ", h("span.mono", d.moved_to), ". They are then not listed here."),
    d.dir && h("p.small.muted.mono", d.dir));
}
