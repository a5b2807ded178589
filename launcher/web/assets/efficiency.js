// coreTimeCard shows the cost of all runs of a sweep.
function coreTimeCard({ core_time: time, efficiency }) {
  if (!time?.allocated_core_s && !time?.partial) return null;
  const { runs } = page.overview;
  const share = (seconds) => `${percent(seconds / (time.allocated_core_s || 1))} of the allocated time`;
  const part = (label, seconds) => stat(label, coreTime(seconds), share(seconds));
  return h("section.card.core-time",
    h("div.stats",
      stat("Allocated", coreTime(time.allocated_core_s), runs > 1 ? `in ${plural(runs, "run")}` : ""),
      stat("Used for results", coreTime(time.results_core_s), `efficiency ${percent(efficiency)}`),
      part("Failed or stopped", time.failed_core_s),
      time.replaced_core_s > 0 && part("Replaced results", time.replaced_core_s),
      time.running_core_s > 0 && part("Running", time.running_core_s)),
    time.partial && h("p.small.muted", "These figures are incomplete. The record of a run is missing, or does not say which results it has replaced."));
}

function efficiencyView(e, o) {
  const unit = o.sweep ? "task" : "worker";
  if (!e.total.count) {
    const why = `CPU time and peak memory are recorded when a ${unit} ends. They are not available for MPI jobs and for Docker.`;
    return [h("div", coreTimeCard(e)), empty("Nothing has been measured", why)];
  }
  const cpuShare = (usage) => usage.cpu_s / (usage.core_s || 1);
  const perRow = page.width < 760 ? 1 : 2;
  const cores = e.cores ? plural(e.cores, "core") : "one slot";
  return [
    h("div", coreTimeCard(e)),
    h("div", e.advice.map((a) => notice(a.wasteful ? "warn" : "idle", h("div.advice", withFlags(a.text))))),
    h("section.card", h("div.stats",
      stat("Peak memory", e.total.peak_memory ? bytes(e.total.peak_memory) : "–", e.total.memory ? `of ${bytes(e.total.memory)} requested` : "none was requested"),
      stat("CPU use", percent(cpuShare(e.total)), `of ${cores} for each ${unit}`),
      stat("CPU time", duration(e.total.cpu_s), `of ${duration(e.total.core_s)} requested`),
      stat("Measured", count(e.total.count), `${unit}s`))),
    columns(perRow,
      card("Peak memory", `number of ${unit}s`, histogram(e.memory, cardWidth(perRow), unit, e.total.memory, bytes)),
      card("Busy cores", `number of ${unit}s`, histogram(e.cpu, cardWidth(perRow), unit, e.cores, (x) => number(x, 2)))),
    card("By site", "", table(
      [
        { title: "Site", cell: (s) => siteName(s.site), class: "fit" },
        { title: o.sweep ? "Tasks" : "Workers", cell: (s) => count(s.count), class: "number" },
        { title: "CPU use", cell: (s) => gauge(percent(cpuShare(s)), `${duration(s.cpu_s)} of ${duration(s.core_s)}`, s.cpu_s, s.core_s, siteClass(s.site)), class: "half" },
        { title: "Peak memory", cell: (s) => memoryGauge(s.peak_memory, s.site, e), class: "half" },
      ],
      e.sites,
    )),
    h("div", e.largest.length > 0 && card(`The ${unit}s that used the most memory`, h("a", { href: link("tasks", { sort: "memory", order: "desc" }) }, `All ${unit}s`), table(
      [
        { title: o.sweep ? "Task" : "Rank", cell: (task) => taskLink(task.task), class: "fit" },
        o.sweep && { title: "Parameters", cell: (task) => shortened(task.params?.join("  ") ?? "", 50), class: "fit mono" },
        { title: "Site", cell: (task) => siteName(task.site), class: "fit" },
        { title: "Time", cell: (task) => duration(task.seconds), class: "number" },
        { title: "CPU time", cell: (task) => duration(task.cpu_s), class: "number" },
        { title: "Peak memory", cell: (task) => memoryGauge(task.memory, task.site, e), class: "half" },
      ],
      e.largest,
      (task) => rowLink(here({ task: task.task })),
    ))),
  ];
}

function memoryGauge(used, site, e) {
  const requested = e.total.memory;
  if (!used) return h("span.muted", "not measured");
  return gauge(bytes(used), requested ? `of ${bytes(requested)}` : "", used, requested || e.total.peak_memory, siteClass(site));
}

// histogram draws the counts of a histogram, and a line at the requested amount if there is one.
function histogram({ max, counts }, width, unit, requested, format) {
  if (!counts.some(Boolean)) return h("p.muted", "Not measured.");
  const height = 200;
  const y = scale(0, Math.max(...counts) * 1.05, height - 26, 20);
  const yTicks = ticks(y, 36, 1);
  const x = scale(0, max, marginFor(yTicks, count), width - 24);
  const step = max / counts.length;
  const bars = counts.map((n, i) => {
    const top = Math.min(y(n), y.start - 2);
    const tip = `${plural(n, unit)}\n${format(i * step)} to ${format((i + 1) * step)}`;
    return n > 0 && h("rect.column", { x: x(i * step), width: x(step) - x.start - 1, y: top, height: y.start - top, "data-tip": tip });
  });
  const request = requested && [
    h("path.request", { d: `M${x(requested)} 4V${y.start}` }),
    h("text.mark-label", { x: x(requested) + (requested > max / 2 ? -6 : 6), y: 13, "text-anchor": requested > max / 2 ? "end" : "start" }, `requested ${format(requested)}`),
  ];
  return chart("Histogram", width, height, {}, yAxis(x, y, yTicks, count), bars, xAxis(x, y.start, ticks(x, 70).map((t) => [t, format(t)])), request);
}
