// The page's state is its address: #/RUN/VIEW?QUERY. This file loads the data for that address, and draws the
// frame around the views.

// snapshot holds the data of a report. It is null on the live page.
const snapshot = JSON.parse(document.getElementById("snapshot").textContent || "null");

const page = {
  route: null,
  width: 0, // of the main column, in pixels
  runs: null,
  overview: null,
  data: null, // of the current view
  detail: null, // of the open task
  errors: {}, // the last error of each of those four
  dialog: null, // a question that waits for the user's confirmation
  wantsSearch: false, // the search field gets the focus as soon as it is drawn
};

// Drawing must not take the processor from a run on the same machine. The intervals are in milliseconds.
const pollInterval = 750; // for the overview, the list of runs and an open task
const viewInterval = 5000; // for the other views, unless something has happened
const hiddenInterval = 30_000; // for a hidden page, which only keeps its server alive
const fetchTimeout = 20_000;

// Each view has a title and a function that draws it. If it has a request function, that returns the query for
// the route with the view's name.
function views() {
  const { name, sweep } = page.overview ?? {};
  return {
    overview: { title: "Overview", draw: overviewView },
    network: { title: "Network", draw: networkView, request: (q) => q },
    timeline: { title: "Timeline", draw: timelineView, request: timelineRequest },
    tasks: { title: sweep ? "Tasks" : "Workers", draw: tasksView, request: tasksRequest, hidden: name },
    results: { title: "Results", draw: resultsView, request: (q) => q, hidden: !sweep },
    efficiency: { title: "Efficiency", draw: efficiencyView, request: (q) => q, hidden: name },
    provenance: { title: "Provenance", draw: provenanceView, request: (q) => q, hidden: name },
  };
}

function parseRoute() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  const [run, view] = path.split("/");
  return {
    run: snapshot?.overview.run ?? (/^[\w-]+$/.test(run) ? run : ""),
    view: Object.hasOwn(views(), view) ? view : "overview",
    query: new URLSearchParams(query),
  };
}

// link returns the address of a view of the current run. Null and empty values are left out of the query.
function link(view, values = {}, base = "") {
  const query = new URLSearchParams(base);
  for (const [key, value] of Object.entries(values)) {
    if (value == null || value === "") {
      query.delete(key);
    } else {
      query.set(key, value);
    }
  }
  return `#/${page.route.run}/${view}${query.size ? `?${query}` : ""}`;
}

// here returns the current address with some values of its query changed.
function here(values) {
  return link(page.route.view, values, page.route.query);
}

// fetchJSON returns the reply to a request. It sets cost.server to the milliseconds that the server needed.
async function fetchJSON(path, query, { method = "GET", cost = {} } = {}) {
  if (snapshot) return fromSnapshot(path.split("/").slice(2), query);
  let response;
  try {
    const signal = method === "GET" ? AbortSignal.timeout(fetchTimeout) : null;
    response = await fetch(`api/${path}?${query}&partial=1`, { method, signal });
  } catch {
    throw Object.assign(new Error("The server does not answer."), { offline: true });
  }
  if (response.status === 403) throw Object.assign(new Error(await response.text()), { offline: true });
  cost.server = Number(response.headers.get("Server-Timing")?.split("=")[1] ?? 0);
  const reply = await response.json();
  if (!response.ok) throw Object.assign(new Error(reply.error), { failures: reply.failures });
  return reply;
}

let polling = new AbortController();

function sleep(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

// poll updates page[field] until the address changes.
async function poll(field, path, query, signal) {
  const pace = field === "data" ? viewPace() : (spent) => sleep(Math.max(pollInterval, Math.min(3000, 5 * spent)));
  for (let previous; !signal.aborted; ) {
    const cost = { server: 0 };
    const reply = await fetchJSON(path, query(), { cost }).catch((error) => error);
    if (signal.aborted) return;
    const began = performance.now();
    const failed = reply instanceof Error;
    const text = failed ? reply.message : JSON.stringify(reply);
    if (text !== previous) {
      previous = text;
      page.errors[field] = failed ? reply : null;
      if (!failed) page[field] = reply;
      render();
    }
    if (snapshot) return;
    if (document.hidden) {
      await sleep(hiddenInterval);
    } else if (page.overview?.loading != null && !failed) {
      await sleep(field === "overview" ? 0 : pollInterval);
    } else {
      await pace(cost.server + performance.now() - began);
    }
  }
}

// viewPace returns a function that waits until the current view should be loaded again. Its argument is the time that
// the last load took. The view follows a change of the overview at once, and again a moment later, because the two
// may be out of step. A steady stream of changes uses up the credit for that, and the view is then loaded
// every few seconds.
function viewPace() {
  const maxCredit = 6;
  const step = 100;
  const activity = (o = page.overview) => o && JSON.stringify([o.run, o.state, o.total, o.done, o.failed, o.cancelled, o.running, o.loading, o.sites.map((s) => [s.state, s.up])]);
  let credit = maxCredit;
  let seen = activity();
  let again = true;
  return async (spent) => {
    for (let waited = 0; waited < Math.max(viewInterval, 40 * spent); waited += step) {
      const changed = activity() !== seen;
      const ended = changed && page.overview?.state !== "running";
      if (ended || (credit >= 1 && (changed || (again && waited >= pollInterval)))) {
        credit = Math.max(0, credit - 1);
        break;
      }
      credit = Math.min(maxCredit, credit + step / Math.max(2 * viewInterval, 80 * spent));
      await sleep(step);
    }
    again = activity() !== seen;
    seen = activity();
  };
}

// navigate shows the current address. The old data of the same view stays visible until the new data arrives.
function navigate() {
  const old = page.route;
  const route = (page.route = parseRoute());
  const task = route.query.get("task");
  if (route.run !== old?.run) page.overview = null;
  if (route.run !== old?.run || route.view !== old.view) page.data = null;
  if (route.run !== old?.run || task !== old.query.get("task")) page.detail = null;
  page.errors = {};
  render();

  polling.abort();
  polling = new AbortController();
  const { signal } = polling;
  if (!route.run) {
    poll("runs", "runs", () => "", signal);
    return;
  }
  poll("overview", `runs/${route.run}`, () => "", signal);
  const { request } = views()[route.view];
  if (request) poll("data", `runs/${route.run}/${route.view}`, () => request(new URLSearchParams(route.query)), signal);
  if (route.view === "overview") pollForOverview(signal);
  if (task) poll("detail", `runs/${route.run}/tasks/${Number(task)}`, () => "", signal);
}

function render() {
  const app = document.getElementById("app");
  const gutter = innerWidth < 640 ? 12 : 24;
  page.width = Math.max(320, Math.min(1280, document.body.clientWidth)) - 2 * gutter;
  const o = page.overview;
  const logs = [...app.querySelectorAll("pre:not(.patch)")].filter((log) => log.scrollTop + log.clientHeight < log.scrollHeight - 20);
  patch(app, [topBar(), h("main", connectionNotice(), page.route.run ? runPage() : runsView()), taskDialog(), confirmDialog()]);
  for (const dialog of app.querySelectorAll("dialog")) {
    if (dialog.firstChild && !dialog.open) dialog.showModal();
    if (!dialog.firstChild && dialog.open) closeDialog(dialog);
  }
  const search = app.querySelector("input[type=search]");
  if (page.wantsSearch) search?.focus();
  page.wantsSearch &&= !search && page.route.view === "tasks";
  // Follow new output, unless the reader has scrolled up.
  for (const log of app.querySelectorAll("pre:not(.patch)")) {
    if (!logs.includes(log)) log.scrollTop = log.scrollHeight;
  }
  const progress = o?.state_text === "running" && o.sweep ? percent(settled(o) / (o.total || 1)) : o?.state_text;
  document.title = [progress, o?.run ?? page.route.run, "Zorilla"].filter(Boolean).join(" · ");
}

function topBar() {
  const logo = h("svg", { width: 22, height: 22, viewBox: "0 0 32 32", "aria-hidden": "true" },
    h("rect", { width: 32, height: 32, rx: 7 }), h("path", { d: "M9 9h14L9 23h14" }));
  const run = page.overview?.run ?? page.route.run;
  return h("header.top", h("div.top-inner",
    h("span.logo", logo, "Zorilla"),
    h("nav.crumbs", { "aria-label": "Location" },
      snapshot ? h("span", "Report") : h("a", { href: "#/" }, "Runs"),
      run && [h("span.slash", "/"), h("span.mono", run)]),
    h("button.quiet", { onclick: toggleTheme, "aria-label": "Switch between the light and the dark theme" }, "◐ Theme")));
}

function toggleTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  stored(() => sessionStorage.setItem("theme", root.dataset.theme));
}

// stored calls a function that uses the browser's storage, which may be disabled.
function stored(f) {
  try {
    return f();
  } catch {
    return null;
  }
}

function connectionNotice() {
  const error = page.errors.overview ?? page.errors.runs;
  const advice = ["Your runs are not affected. If the server has ended, run ", h("code", "zorilla ui"), " for a new address."];
  return h("div", error?.offline && notice("bad", h("strong", error.message), " ", advice));
}

function runPage() {
  const o = page.overview;
  const error = page.errors.overview;
  if (error && !error.offline) return empty("This run cannot be shown", error.message, ". ", h("a", { href: "#/" }, "See all runs"), ".");
  if (!o) return h("p.loading", error ? "" : "Loading…");
  const tabs = visibleViews().map(([name, view], i) => {
    const current = name === page.route.view ? "page" : null;
    return h("a", { href: link(name), "aria-current": current, "aria-keyshortcuts": i + 1 }, view.title);
  });
  return [
    runHeader(o),
    h("nav.tabs", { "aria-label": "Views" }, tabs),
    h("div",
      o.loading != null && notice("busy", `Reading the run's record: ${percent(o.loading)}. The views are incomplete until then.`),
      o.out_gone && notice("warn", h("strong", "Its output is gone. "), "The output directory was removed, or now has the results of another run."),
      o.problems?.map((problem) => notice("warn", h("strong", "Damaged record: "), problem))),
    h("div.view", { key: page.route.view }, currentView()),
  ];
}

function visibleViews() {
  return Object.entries(views()).filter(([, view]) => !view.hidden);
}

let drawn = { inputs: [] }; // the last view that was drawn

function currentView() {
  const view = views()[page.route.view];
  const error = page.errors.data;
  if (view.request && error && !error.offline) {
    return empty("This view cannot be shown", error.message, ". ", h("a", { href: link(page.route.view) }, "Reset the view"), ".");
  }
  if (view.request && !page.data) return h("p.loading", "Loading…");
  // Drawing a large view again is slow, and of the overview it needs only the sites and the state.
  const o = page.overview;
  const inputs = [view.request ? page.data : {}, page.route, page.width, selection?.to, o.run, o.state, o.sites.length];
  try {
    if (inputs.some((input, i) => input !== drawn.inputs[i])) drawn = { inputs, view: view.draw(page.data, o) };
    return drawn.view;
  } catch (failure) {
    reportError(failure);
    return empty("This view cannot be drawn", `This is a fault in Zorilla: ${failure}`);
  }
}

function stateBadge(run) {
  const kinds = { running: "busy", ok: "good", interrupted: "idle", limit: "warn", cancelled: "warn" };
  return badge(kinds[run.state] ?? "bad", run.state_text);
}

// settled returns the number of tasks or workers that count as progress.
function settled(run) {
  return run.done + run.failed + (run.cancelled ?? 0);
}

function progressMeter(run) {
  const label = `${count(run.done)} done and ${count(run.failed)} failed of ${count(run.total)}`;
  return meter(label, run.total, ["good", run.done], ["bad", run.failed], ["busy", run.running]);
}

function runLink(name) {
  return snapshot ? h("span.mono", name) : h("a.mono", { href: `#/${name}` }, name);
}

function runTime(o) {
  if (o.state === "running") return `running for ${duration(Math.floor(o.seconds))}`;
  return `${o.state === "dead" ? "ran for at least" : "took"} ${duration(o.seconds)}`;
}

function runHeader(o) {
  const facts = [
    `started ${clock(o.started)}`,
    runTime(o),
    o.state === "running" && o.sweep && page.route.view !== "overview" && `${count(o.done)} of ${count(o.total)} done, ${count(o.failed)} failed`,
    o.ended && `exit status ${o.exit}`,
    o.session && ["in session ", runLink(o.session)],
    o.runs > 1 && `the newest of ${plural(o.runs, "run")} of this sweep`,
    o.out && ["results in ", h("span.mono", o.out.startsWith(`${o.dir}/`) ? o.out.slice(o.dir.length + 1) : o.out)],
  ];
  return h("div.run-head",
    h("div.run-title", h("h1", o.name ? `Session ${o.name}` : `Run ${o.run_name ?? o.run}`), stateBadge(o), h("div.actions", !snapshot && actions(o))),
    h("div.command", o.command, o.command_note && h("span.muted", ` ${o.command_note}`)),
    h("ul.facts", facts.filter(Boolean).map((fact) => h("li", fact))));
}

function actions(o) {
  const cancel = {
    action: "cancel",
    title: `Cancel run ${o.run}?`,
    text: "The run stops its workers, collects their files and cleans up its sites. Finished results are kept.",
    button: "Cancel the run",
    isDangerous: true,
    decline: "Keep it running",
  };
  return [
    o.can_cancel && h("button.danger", { key: "cancel", onclick: () => ask(cancel) }, "Cancel run"),
    o.can_rerun && h("button.rerun", { key: "rerun", class: o.done < o.total ? "primary" : "", onclick: () => askRerun(o) }, "Rerun…"),
  ];
}

// ask opens the dialog with a question about the run that is shown, or closes it. A question without a button can only
// be closed. If the reply to its action names no run, the dialog shows that reply under the title from lastTitle.
function ask(question) {
  page.dialog = question && { ...question, run: page.overview.run };
  render();
}

// The choices about outdated results, by their names in the API.
const outdatedChoices = {
  keep: { label: "Keep them", flag: "--keep-outdated " },
  repeat: { label: "Compute them again", flag: "--outdated " },
};

// askWithPlan opens the dialog, and asks the server what its action would do. Question turns that plan into the dialog's
// fields. Refusal is the title for an error.
async function askWithPlan(opening, route, refusal, question) {
  ask({ ...opening, decline: "Close" });
  const d = page.dialog;
  try {
    Object.assign(d, question(await fetchJSON(`runs/${d.run}/${route}`, d.query, { method: "POST" })));
  } catch (error) {
    Object.assign(d, { title: refusal, text: "", failures: failuresOf(error) });
  }
  render();
}

const rerunOpening = { action: "rerun", title: "Rerun", text: "Finding the tasks that would run…", lastTitle: () => "No run was started" };

// askRerun asks before a plain rerun. Choice is a key of outdatedChoices, or empty.
function askRerun(o, choice = "") {
  askWithPlan({ ...rerunOpening, query: `outdated=${choice}` }, "plan-rerun", "The sweep cannot run again", (plan) => {
    if (!plan.needs_choice) return rerunQuestion(o, plan, `${outdatedChoices[choice]?.flag ?? ""}${o.run}`);
    const choices = Object.entries(outdatedChoices).map(([name, { label }]) => ({ name, label, choose: () => askRerun(o, name) }));
    return { title: "Keep the outdated results?", text: "", messages: plan.messages, choices, decline: "Not now" };
  });
}

// rerunQuestion returns the dialog's fields for the plan of "zorilla rerun" with the given arguments.
function rerunQuestion(o, plan, args) {
  if (!plan.tasks) return { ...plan, title: "No task has to run", text: "" };
  return {
    ...plan,
    title: "Run these tasks?",
    text: `This starts "zorilla rerun ${args}". It uses the current files in ${o.dir}, and the environment in which this page's server was started.`,
    button: "Run them",
    decline: "Not now",
  };
}

function failuresOf(error) {
  return error.failures ?? [{ text: error.message }];
}

function confirmDialog() {
  const d = page.dialog;
  const confirm = async () => {
    Object.assign(d, { busy: true, failures: null });
    render();
    try {
      const reply = await fetchJSON(`runs/${d.run}/${d.action}`, d.query ?? "", { method: "POST" });
      if (!reply.run) {
        Object.assign(d, { title: d.lastTitle(reply), text: "", tasks: null, button: null, decline: "Close", busy: false, messages: reply.messages });
      } else if (page.dialog === d) {
        page.dialog = null;
      }
      if (reply.run && reply.run !== d.run) location.hash = `#/${reply.run}`;
    } catch (error) {
      Object.assign(d, { busy: false, failures: failuresOf(error) });
    }
    render();
  };
  return h("dialog.confirm", { key: "confirm", "aria-labelledby": "question", onclose: onDismiss(() => ask(null)) }, d && [
    h("h2", { id: "question" }, d.title),
    h("ul.plan", d.tasks?.map((line) => h("li", line))),
    h("p", d.text),
    h("div.messages", d.messages && notice("idle", d.messages.map(message))),
    h("div", d.failures && notice("bad", d.failures.map(message))),
    h("div.buttons",
      h("button", { autofocus: true, onclick: () => ask(null) }, d.busy ? "Close" : d.decline),
      d.choices?.map((c) => h(`button.${c.name}`, { onclick: c.choose }, c.label)),
      d.button && h("button", { class: d.isDangerous ? "danger" : "primary", disabled: d.busy, onclick: confirm }, d.busy ? "Working…" : d.button)),
  ]);
}

// onKey handles the shortcuts: a digit opens a view, "/" searches, and j and k move through the rows of a table.
function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, dialog[open]")) return;
  const view = page.overview && !page.wantsSearch && visibleViews()[Number(event.key) - 1];
  if (view) {
    location.hash = link(view[0]);
  } else if (event.key === "/" && page.overview && !views().tasks.hidden) {
    page.wantsSearch = true;
    if (page.route.view !== "tasks") history.pushState(null, "", link("tasks"));
    navigate();
  } else if (event.key === "j" || event.key === "k") {
    const rows = [...document.querySelectorAll("tr.link td:first-child a")];
    rows[rows.indexOf(document.activeElement) + (event.key === "j" ? 1 : -1)]?.focus();
  } else {
    return;
  }
  event.preventDefault();
}

function start() {
  const theme = stored(() => sessionStorage.getItem("theme"));
  if (theme) document.documentElement.dataset.theme = theme;
  document.body.append(Object.assign(document.createElement("div"), { className: "tip", hidden: true }));
  const tipOf = (event) => event.target.closest?.("[data-tip]")?.getAttribute("data-tip");
  addEventListener("pointermove", (event) => event.defaultPrevented || showTip(tipOf(event), event.clientX, event.clientY));
  addEventListener("focusin", (event) => {
    const box = event.target.getBoundingClientRect();
    showTip(event.target.matches(":focus-visible") && tipOf(event), box.left, box.bottom - 8);
  });
  addEventListener("keydown", onKey);
  addEventListener("resize", render);
  addEventListener("hashchange", () => {
    showTip("");
    navigate();
  });
  document.addEventListener("visibilitychange", () => document.hidden || navigate());
  navigate();
}
