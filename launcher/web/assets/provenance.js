// omissions has the text for each reason why a patch lacks a file.
const omissions = { size: "too large", secret: "may hold a secret", private: "may be private", filter: "git stores it through a filter" };

function provenanceView(p, o) {
  if (p.runs.length === 0) return empty("No record", p.problem ?? "The output directory is gone, or has no record of its runs.");
  return [
    h("div", p.problem && notice("warn", p.problem)),
    p.runs.map((run) => contributionCard(run, o)),
    p.more_runs > 0 && h("p.muted", `${plural(p.more_runs, "older run")} not shown.`),
  ];
}

function contributionCard(run, o) {
  const git = run.git ?? {};
  const dir = `runs/${run.run}`;
  const facts = [
    ["Command", [run.command, ...(run.reruns ?? [])].map((line) => h("div.mono", line))],
    ["Taken over", run.take_overs?.map(clock).join(", ")],
    ["Commit", commitFact(git)],
    ["Changes", (git.top || git.patch) && changesFact(run, git, dir)],
    ["Inputs", run.inputs ? inputsFact(run, dir) : h("span.muted", "not recorded")],
    ["Task inputs", run.task_inputs && folded(`listed in ${dir}/task-inputs.csv`, h("pre.patch", { tabindex: 0 }, run.task_inputs))],
    ["Image", run.image && h("span.mono", [run.image.name, run.image.digest].filter(Boolean).join(" "))],
    ["Packages", run.packages?.map(packagesFact) ?? run.package_sources?.join(", ") ?? h("span.muted", "none were sent")],
  ];
  const title = [run.name && `${run.name} · `, run.run === o.run ? h("span.mono", run.run) : runLink(run.run)];
  const aside = [clock(run.started), run.tasks > 0 && plural(run.tasks, "task"), run.run === o.run && "this run"];
  const list = facts.filter(([, value]) => value).map(([name, value]) => [h("dt", name), h("dd", value)]);
  return card(title, aside.filter(Boolean).join(" · "), h("dl.provenance", list));
}

function commitFact(git) {
  if (!git.commit) return h("span.muted", git.problem ?? (git.top ? "no commit yet" : "not recorded"));
  const nested = Object.entries(git.nested ?? {}).map(([path, commit]) => h("div", h("span.mono", commit), ` in ${path}`));
  return [h("div", h("span.mono", git.commit), git.branch && ` on ${git.branch}`), nested];
}

function changesFact(run, git, dir) {
  const omitted = Object.entries(git.omitted ?? {}).map(([path, why]) => h("li", h("span.mono", path), h("span.muted", omissions[why] ?? why)));
  const lines = (run.patch ?? "").split(/^/m).map((line) => h("span", { class: { "+": "added", "-": "removed" }[line[0]] }, line));
  return [
    !git.compared && h("div.muted", git.problem ?? "not recorded"),
    git.compared && !git.patch && omitted.length === 0 && "none",
    git.patch && folded(`${plural(git.changed_files, "file")} in ${dir}/${git.patch}`,
      h("pre.patch", { tabindex: 0 }, lines), run.patch_cut && h("p.muted", "The file has the rest.")),
    omitted.length > 0 && folded(`${plural(omitted.length + (git.more_omitted ?? 0), "file")} that may have changed, outside the patch`, h("ul.files", omitted)),
  ];
}

function inputsFact({ inputs, digests }, dir) {
  const other = (inputs.other ?? []).map((input) => {
    const about = [input.bytes != null && bytes(input.bytes), input.modified && clock(input.modified), input.digest && `${input.digest.slice(0, 23)}…`];
    return h("li", h("span.mono", input.path), h("span.muted", about.filter(Boolean).join(" · ")));
  });
  return [
    inputs.files === 0 && other.length === 0 && "none",
    inputs.files > 0 && folded(`${plural(inputs.files, "file")}, ${bytes(inputs.bytes)}; digests in ${dir}/${inputs.digests}`, h("pre.patch", { tabindex: 0 }, digests)),
    other.length > 0 && h("ul.files", other, inputs.more_other > 0 && h("li.muted", `${count(inputs.more_other)} more`)),
  ];
}

function packagesFact(list) {
  const more = list.count - list.packages.length;
  return folded(`${plural(list.count, "package")} from ${list.from}, at ${list.sites.join(", ")}`,
    h("pre.patch", { tabindex: 0 }, list.packages.join("\n"), more > 0 && `\n${count(more)} more`));
}

// folded draws details that the reader can open.
function folded(summary, ...children) {
  return h("details", h("summary", summary), children);
}
