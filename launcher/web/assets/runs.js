const maxRunRows = 300;

function runsView() {
  if (!page.runs) return page.errors.runs?.offline === undefined && h("p.loading", page.errors.runs?.message ?? "Loading…");
  if (page.runs.length === 0) {
    return empty("No runs yet", "Start one in a terminal, and it appears here: ", h("code", "zorilla run --array 1-100 echo {}"));
  }
  const running = page.runs.filter((run) => run.state === "running");
  const ended = page.runs.filter((run) => run.state !== "running");
  const shown = ended.length > maxRunRows ? `the newest ${maxRunRows} of ${count(ended.length)}` : count(ended.length);
  return [
    h("div.run-head", h("h1", "Runs")),
    h("div", running.length > 0 && card("Running", count(running.length), runsTable(running))),
    h("div", ended.length > 0 && card("Ended", shown, runsTable(ended.slice(0, maxRunRows)))),
  ];
}

function runsTable(runs) {
  const progress = (run) => {
    if (run.name) return h("span.muted", plural(page.runs.filter((job) => job.session === run.run).length, "job"));
    const failed = run.failed > 0 && h("span.bad-text", ` · ${count(run.failed)} failed`);
    return [progressMeter(run), h("div.small", `${count(run.done)} of ${plural(run.total, run.sweep ? "task" : "worker")}`, failed)];
  };
  const time = (run) => {
    if (run.ended) return duration((new Date(run.ended) - new Date(run.started)) / 1000);
    return run.remaining_s && `${duration(Math.ceil(run.remaining_s))} left`;
  };
  const cost = (run) => [run.usd && dollars(run.usd), run.core_time?.allocated_core_s && coreTime(run.core_time.allocated_core_s)].filter(Boolean).join(" · ");
  const leftovers = (run) => run.leftovers > 0 && h("div.small.muted", plural(run.leftovers, "leftover"));
  const name = (run) => [runLink(run.run), h("div.small.muted", run.name ? `session ${run.name}` : shortened(run.run_name ?? run.app, 18))];
  const commandCell = (run) => {
    const text = run.command_note ? `${run.command} ${run.command_note}` : run.command;
    return h("span", { "data-tip": text }, text.replace(/^zorilla (run )?/, ""));
  };
  return table(
    [
      { title: "Run", cell: name, class: "fit" },
      { title: "State", cell: (run) => [stateBadge(run), leftovers(run)], class: "fit" },
      { title: "Command", cell: commandCell, class: "mono clip wide-only" },
      { title: "Progress", cell: progress, class: "progress" },
      { title: "Started", cell: (run) => clock(run.started), class: "fit wide-only" },
      { title: "Time", cell: time, class: "number wide-only" },
      { title: "Cost", cell: (run) => cost(run) || h("span.muted", "–"), class: "number wide-only" },
    ],
    runs,
    (run) => rowLink(`#/${run.run}`),
  );
}
