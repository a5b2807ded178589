const starPath = "M0 -9L2.6 -3.2L8.6 -2.8L4 1.4L5.3 7.3L0 4.2L-5.3 7.3L-4 1.4L-8.6 -2.8L-2.6 -3.2Z";

const logLabel = () => h("span.muted", " (log scale)");

function resultsView(results, o) {
  if (!results.count) {
    const examples = [h("code", "0.93"), " or ", h("code", '{"loss": 0.21, "accuracy": 0.93}')];
    return empty(o.done ? "No task has printed a number" : "No results yet",
      "If a task's last line of output is a number or a JSON object, this view plots it against each parameter. For example: ", examples,
      ". For numbers in result files, use ", h("code", `zorilla extract ${o.run} PROGRAM`), ".");
  }
  const query = page.route.query;
  const goalKey = `goal ${page.route.run} ${results.metric}`;
  const goal = query.get("goal") ?? stored(() => sessionStorage.getItem(goalKey)) ?? results.goal;
  const best = goal === "max" ? results.highest : results.lowest;
  const value = (task) => task.metrics[results.metric];
  const [low, high] = [value(results.lowest[0]), value(results.highest[0])];
  const logarithmic = low > 0 && (query.has("scale") ? query.get("scale") === "log" : high / low > 1000);
  const set = (key) => (choice) => location.replace(here({ [key]: choice }));
  const setGoal = (choice) => {
    stored(() => sessionStorage.setItem(goalKey, choice)); // the address of another view lacks the choice
    set("goal")(choice);
  };
  const params = best[0].params ? results.plots.map((plot) => plot.param) : [];
  const controls = h("div.filters",
    select("Metric", results.metric, results.metrics.map((m) => [m, m]), (metric) => location.replace(link("results", { metric }))),
    select("Best is", goal, [["min", "lowest"], ["max", "highest"]], setGoal),
    low > 0 && select("Scale", logarithmic ? "log" : "linear", [["linear", "linear"], ["log", "logarithmic"]], set("scale")));
  const coverage = plural(results.count, "task") + (results.missing ? `; ${count(results.missing)} more printed no such number` : "");
  const perRow = Math.max(1, Math.min(results.plots.length === 4 ? 2 : 3, results.plots.length, Math.floor(page.width / 360)));
  const plots = results.plots.map((plot, i) => {
    const title = [results.metric, logarithmic && logLabel(), h("span.muted", " by "), plot.param, plot.scale === "log" && logLabel()];
    return card(title, "", resultsChart(results, i, cardWidth(perRow), [low, high, logarithmic], best[0]));
  });
  const sampled = results.points.length < results.count;
  const outdated = `This view includes ${plural(results.outdated ?? 0, "outdated result")}.`;
  return [
    results.outdated > 0 && notice("warn", h("span", `${outdated} To repeat those tasks, run `, h("code", `zorilla rerun --outdated ${o.run}`), ".")),
    h("section.card.best",
      h("div.stats",
        stat(`★ Best ${results.metric}`, number(value(best[0]), 5), ["task ", taskLink(best[0].task), best[0].outdated && [" ", taskBadge(best[0])], `, among ${coverage}`]),
        params.map((name, i) => stat(name, shortened(best[0].params[i], 24)))),
      controls),
    columns(perRow, plots),
    h("div.below", legend([
      [h("circle.point", { r: 3.5 }), sampled ? "a sample of the tasks" : "a task"],
      results.outdated > 0 && [h("circle.point.outdated", { r: 3.5 }), "outdated"],
      [h("path.mean", { d: "M-10 0H10" }), "mean"],
      [swatch("range"), "range of all tasks"],
      [h("path.star", { d: starPath, transform: "scale(.75)" }), "best"],
    ])),
    card(`The best ${plural(best.length, "task")}`, "", bestTable(results, best, params)),
  ];
}

function resultsChart(results, index, width, [low, high, logarithmic], best) {
  const plot = results.plots[index];
  const place = (value) => value || (plot.zero ?? 0);
  const bins = plot.bins.map((bin) => ({ ...bin, from: place(bin.from), to: place(bin.to) }));
  const category = plot.scale === "category";
  const [first, last] = [bins[0].from, bins.at(-1).to];
  const logX = plot.scale === "log";
  const height = results.plots.length === 1 && width > 500 ? 340 : 250;
  const y = scale(...padded(low, high, logarithmic), height - 26, 6, logarithmic);
  const yTicks = ticks(y, 32);
  const x = scale(...(category ? [first - 0.5, last + 0.5] : padded(first, last, logX)), marginFor(yTicks, tickLabel), width - 8, logX);
  const middle = (bin) => x((bin.from + bin.to) / 2);
  const single = bins.every((bin) => bin.from === bin.to);

  let labels = ticks(x, 80, plot.param === "task" ? 1 : 0).map((t) => [t, tickLabel(t)]);
  if (first === plot.zero) labels = [[first, "0"], ...labels.filter(([t]) => x(t) > x(first) + 40)];
  if (category || (single && bins.length <= 10)) {
    const room = Math.max(8, Math.floor((x.end - x.start) / Math.min(bins.length, 5) / 7));
    let right = -Infinity; // the end of the previous label
    labels = bins.map((bin) => [bin.from, shorten(bin.label, room), bin.label]).filter(([value, text]) => {
      if (x(value) - 3.5 * text.length < right + 6) return false;
      right = x(value) + 3.5 * text.length;
      return true;
    });
  }
  // Tasks with the same value of the parameter are spread a little, so that they do not hide each other.
  const spread = single && results.count > bins.length ? Math.min(26, (x.end - x.start) / bins.length / 2.5) : 0;
  const pointX = (point) => x(place(point.x[index])) + spread * (((point.task * 0.618034) % 1) - 0.5);
  const pointAttributes = (point) => ({
    "data-tip": `task ${point.task}${point.outdated ? " (outdated)" : ""}\n${results.metric}: ${number(point.y, 6)}`,
    onclick: () => (location.hash = here({ task: point.task })),
  });
  const radius = results.points.length > 300 ? 2.2 : 3.2;
  const points = results.points.map((point) => {
    return h(point.outdated ? "circle.point.outdated" : "circle.point", { cx: pointX(point).toFixed(1), cy: y(point.y), r: radius, ...pointAttributes(point) });
  });
  const half = Math.max(2, spread / 2 + 5);
  const summary = category && single
    ? bins.map((bin) => [
        h("rect.range", { x: middle(bin) - half, width: 2 * half, y: y(bin.max), height: y(bin.min) - y(bin.max), rx: 3 }),
        h("path.mean", { d: `M${middle(bin) - half - 3} ${y(bin.mean)}h${2 * half + 6}` }),
      ])
    : [[
        h("path.range", { d: `${polyline([...bins.map((bin) => [middle(bin), y(bin.max)]), ...bins.toReversed().map((bin) => [middle(bin), y(bin.min)])])}Z` }),
        h("path.mean", { d: polyline(bins.map((bin) => [middle(bin), y(bin.mean)])) }),
      ]];
  const winner = results.points.find((point) => point.task === best.task);
  return chart(`${results.metric} by ${plot.param}`, width, height, {},
    yAxis(x, y, yTicks, tickLabel),
    xAxis(x, y.start, labels),
    summary.map(([range]) => range),
    points,
    summary.map(([, mean]) => mean),
    h("path.star", { d: starPath, transform: `translate(${pointX(winner)} ${y(winner.y)})`, ...pointAttributes(winner) }));
}

function bestTable(results, best, params) {
  const others = results.metrics.filter((name) => name !== results.metric && !params.includes(name)).slice(0, maxMetricColumns - 1);
  return table(
    [
      { title: "Task", cell: (task) => [taskLink(task.task), task.outdated && [" ", taskBadge(task)]], class: "fit" },
      { title: results.metric, cell: (task) => h("strong", number(task.metrics[results.metric], 5)), class: "number" },
      ...params.map((name, i) => ({ title: name, cell: (task) => shortened(task.params[i], 40), class: "number mono" })),
      ...others.map((name) => ({ title: name, cell: (task) => number(metricOf(task, name)), class: "number" })),
      { title: "Time", cell: (task) => duration(task.seconds), class: "number" },
      { title: "Site", cell: (task) => siteName(task.site), class: "fit" },
    ],
    best,
    (task) => rowLink(here({ task: task.task })),
  );
}
