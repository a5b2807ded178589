// The live page's list of tasks takes a selector, and can cancel or rerun its tasks. The address has the selector as it
// was typed, in "select". Only the server interprets it.

// selectorWords splits a selector as a shell does, with single or double quotes around spaces. An unpaired quote is an
// ordinary character.
function selectorWords(text) {
  const words = text?.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? [];
  return words.map((word) => word.replace(/"([^"]*)"|'([^']*)'/g, "$1$2"));
}

function selectorQuery(words) {
  return new URLSearchParams(words.map((word) => ["selector", word]));
}

function selectionBar(tasks, o) {
  const text = page.route.query.get("select");
  const hasSelector = selectorWords(text).length > 0;
  // The buttons act on the selector alone, so the list must show no other set of tasks.
  const isNarrowed = filterKeys().some((key) => key !== "select");
  const disabled = !hasSelector || isNarrowed || tasks.matched === 0;
  const problem = tasks.selector_error?.map(message) ?? (hasSelector && isNarrowed && "To cancel or rerun the selected tasks, reset the other filters.");
  return h("div.selected",
    h("div.filters",
      filterInput("Select", "select", { placeholder: "25-36 or T=15 state=failed", spellcheck: "false", autocomplete: "off" }),
      !o.out_gone && [
        h("button.danger.cancel-tasks", { disabled, onclick: () => askCancelTasks(text) }, "Cancel selected…"),
        h("button.rerun-tasks", { disabled, onclick: () => askRerunTasks(o, text) }, "Rerun selected…"),
      ]),
    h("div", problem && notice("warn", problem)));
}

function askCancelTasks(text) {
  const opening = { action: "tasks/cancel", query: selectorQuery(selectorWords(text)), title: "Cancel tasks", text: "Finding the tasks…" };
  askWithPlan(opening, "tasks/plan-cancel", "The tasks cannot be cancelled", (plan) => {
    if (plan.count === 0) return { title: "No task to cancel", text: "The selected tasks are done, skipped or already cancelled." };
    return {
      query: selectorQuery(plan.selector),
      title: `Cancel ${plural(plan.count, "task")}?`,
      text: "Running tasks are stopped, waiting ones never start, and a plain rerun leaves them out. The other tasks continue.",
      messages: plan.messages,
      button: `Cancel ${plural(plan.count, "task")}`,
      isDangerous: true,
      decline: "Not now",
      lastTitle: (reply) => `Cancelled ${plural(reply.count, "task")}`,
    };
  });
}

function askRerunTasks(o, text) {
  const opening = { ...rerunOpening, action: "tasks/rerun", query: selectorQuery(selectorWords(text)) };
  askWithPlan(opening, "tasks/plan-rerun", "The tasks cannot run again", (plan) => rerunQuestion(o, plan, `${o.run} ${text.trim()}`));
}
