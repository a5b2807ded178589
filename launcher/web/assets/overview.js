// pollForOverview loads the jobs of a session, which its overview lists.
async function pollForOverview(signal) {
  if (snapshot) return;
  const overview = page.overview ?? (await fetchJSON(`runs/${page.route.run}`, "").catch(() => null));
  if (overview?.name && !signal.aborted) poll("runs", "runs", () => "", signal);
}

function overviewView(_, o) {
  const more = o.more_sites ? `${plural(o.more_sites, "more site")} not shown` : "";
  const jobs = (o.name && page.runs?.filter((run) => run.session === o.run)) || [];
  return [
    h("div", outcomeNotices(o)),
    h("div", !o.name && progressCard(o)),
    h("div", coreTimeCard(o)),
    h("div", jobs.length > 0 && card("Jobs", count(jobs.length), runsTable(jobs.slice(0, maxRunRows)))),
    h("div", o.steps?.length > 0 && card("Transfers", "", o.steps.map(stepRow))),
    h("div.section-head", h("h2", "Sites"), h("span.aside", more)),
    h("div.sites", o.sites.map((site) => siteCard(site, o))),
    h("div", o.warnings.length > 0 && card("Warnings and notes", "newest first", h("ul.warnings", o.warnings.map(warningRow)))),
  ];
}

function outcomeNotices(o) {
  const failures = o.failed > 0 && h("a", { href: link("tasks", { state: "failed" }) }, "See the failures");
  const end = (version) => (version ? ` with zorilla ${version}.` : ".");
  const next = o.can_attach
    ? ["The job may continue at its sites. To take it over, run ", h("code", `zorilla attach ${o.run}`), end(o.needs_version)]
    : ["To clean up its sites, run ", h("code", `zorilla gc ${o.run}`), "."];
  return [
    o.failures && notice(o.state === "interrupted" ? "warn" : "bad", o.failures.map(message), failures),
    o.state === "dead" && notice("bad", h("strong", "The launcher was killed. "), (o.can_attach || o.leftovers > 0) && next),
    o.state !== "dead" && o.leftovers > 0 && notice("warn", `${plural(o.leftovers, "resource")} may remain at the sites. `, next),
    o.unsettled?.map(({ run, can_attach, needs_version }) => notice("warn", `The earlier run ${run} may have left ${can_attach ? "results" : "resources"} at the sites. Run `,
      h("code", `zorilla ${can_attach ? "attach" : "gc"} ${run}`), end(needs_version))),
    o.readiness && (o.state === "running" || o.can_attach) && notice("busy", h("strong", "Going offline: "), withFlags(o.readiness), "."),
    o.advice?.filter((a) => a.wasteful).map((a) => notice("warn", h("strong", "Resources: "), withFlags(a.text), ". ", h("a", { href: link("efficiency") }, "Details"))),
  ];
}

function progressCard(o) {
  const unit = o.sweep ? "task" : "worker";
  const stopped = o.stopped ?? 0;
  const rest = o.total - settled(o) - stopped - o.running;
  const counts = [
    ["good", "done", o.done, "done"],
    ["bad", "failed", o.failed, "failed"],
    ["warn", "stopped", stopped, "stopped"],
    ["idle", "cancelled", o.cancelled, "cancelled"],
    ["busy", "running", o.running, "running"],
    ["idle", o.state === "running" ? "waiting" : "unfinished", rest, o.sweep || o.state === "running" ? "waiting" : "stopped"],
  ];
  const entries = counts.filter(([kind, , n]) => n > 0 || kind === "good").map(([kind, text, n, state]) => {
    return h("li", h("a", { href: link("tasks", { state }) }, h("span.dot", { class: kind }), h("strong", count(n)), ` ${text}`));
  });
  const slots = o.sites.reduce((sum, site) => sum + site.slots, 0);
  const inUse = o.sites.reduce((sum, site) => sum + site.slots_in_use, 0);
  const coreHours = o.core_hours || o.sites.some((site) => site.max_core_hours);
  const allRuns = o.runs > 1 ? ", in all runs" : "";
  const cap = o.runs > 1 ? `in all runs; this one may spend ${dollars(o.max_usd)}` : `of at most ${dollars(o.max_usd)}`;
  return h("section.card",
    h("div.stats",
      stat("Progress", percent(settled(o) / (o.total || 1)), `${count(settled(o))} of ${plural(o.total, unit)}`),
      endStat(o),
      o.state === "running"
        ? stat("Slots in use", count(inUse), `of ${count(slots)} at ${plural(o.sites.filter((site) => site.slots).length, "site")}`)
        : stat("Failed", count(o.failed), o.failed ? `${percent(o.failed / o.total)} of the ${unit}s` : ""),
      coreHours && stat("Core hours", number(o.core_hours ?? 0, 3), `in batch queues${allRuns}`),
      o.session
        ? o.max_usd && stat("Spending cap", dollars(o.max_usd), "for the whole session")
        : (o.usd || o.max_usd) && stat("Cost", dollars(o.usd), o.max_usd ? cap : `at clouds${allRuns}`),
      o.files && stat("Inputs", bytes(o.files.size), "of files and packages")),
    h("div.large", progressMeter(o)),
    h("ul.counts", entries));
}

function endStat(o) {
  if (o.state !== "running") return stat("Duration", duration(o.seconds), o.ended && `ended ${clock(o.ended)}`);
  if (!o.remaining_s) return stat("Time left", "–", o.sweep ? "known once tasks have ended" : "not known for a parallel job");
  const end = new Date(o.started).getTime() + 1000 * (o.seconds + o.remaining_s);
  return stat("Time left", duration(Math.ceil(o.remaining_s)), `ends at about ${clock(end)}`);
}

function stepRow(step) {
  const figures = [
    step.total ? `${percent(step.done / step.total)} of ${bytes(step.total)}` : bytes(step.done),
    step.rate && `${bytes(step.rate)}/s`,
    step.rate && step.total && `${duration(Math.ceil((step.total - step.done) / step.rate))} left`,
  ];
  const name = [step.name, step.site && [" · ", siteName(step.site)]];
  return gauge(name, figures.filter(Boolean).join(" · "), step.total ? step.done : 0, step.total, "busy");
}

// gauge draws a labelled meter.
function gauge(label, text, value, total, kind) {
  return h("div.gauge", h("div.gauge-text", h("span", label), h("span.figure", text)), meter(text, total, [kind, value]));
}

// siteStates has the kind of badge for each state of a site, and the reason why such a site runs nothing.
const siteStates = {
  "": ["idle", "The site has not been contacted."],
  connecting: ["busy", "Logging in."],
  probing: ["busy", "Inspecting the host."],
  uploading: ["busy", "Uploading the pilot."],
  starting: ["busy", "Starting pilots."],
  queued: ["warn"],
  up: ["good"],
  detached: ["warn", "The connection is lost. To log in again, run zorilla attach RUN."],
  standby: ["idle", "Instances are rented only while the other sites cannot keep up."],
  skipped: ["idle"],
  failed: ["bad"],
  cleaning: ["busy", "Removing the run's files and processes."],
  clean: ["good"],
  unclean: ["bad", "Some resources could not be removed. Run zorilla gc RUN."],
  disconnected: ["warn", "The guest has lost its connection, and may return."],
  left: ["idle", "The guest has left."],
  revoked: ["idle", "The guest was removed with zorilla invite --revoke."],
};

const finalSiteStates = ["", "skipped", "failed", "clean", "unclean", "left", "revoked"];

// siteNote explains why a site, or a part of it, is idle.
function siteNote(site, o) {
  if (site.failures) return notice(site.state === "failed" ? "bad" : "warn", site.failures.map(message));
  const explanation = siteStates[site.state]?.[1]?.replace("RUN", site.state === "unclean" ? o.session ?? o.run : o.run);
  if (o.state !== "running") return site.state === "unclean" && notice("bad", explanation);
  if (site.queued > 0) {
    return notice("warn",
      h("strong", `${plural(site.queued, "pilot")} queued`),
      site.since && ` since ${clock(site.since)}`,
      site.held > 0 && `, ${count(site.held)} held`,
      site.reason && message({ text: `Scheduler: ${site.reason}`, hints: site.hints }),
      site.expected_start && h("div.text", `Expected to start at ${clock(site.expected_start)}`));
  }
  if (explanation || site.reason) return h("p.muted", explanation ?? [site.reason, ...(site.hints ?? [])].join("\nhint: "));
  if (site.up === 0) return h("p.muted", site.wanted ? "No pilot is running." : "The run needs no pilots here now.");
  if (site.slots_in_use > 0 || o.name) return null;
  if (site.busy >= site.slots) return h("p.muted", "Other users' programs occupied all slots when the pilots joined.");
  return h("p.muted", settled(o) + o.running < o.total ? "No worker is running here yet." : "All work is done or runs elsewhere.");
}

function siteCard(site, o) {
  const running = o.state === "running";
  const capped = (label, used, cap, format) => {
    if (cap) return gauge(label, `${format(used ?? 0)} of ${format(cap)}`, used, cap, used > 0.9 * cap ? "bad" : "neutral");
    return used > 0 && h("div.gauge", h("div.gauge-text", h("span", label), h("span.figure", format(used))));
  };
  const facts = [
    site.guest && `guest ${site.guest}`,
    !o.name && (o.sweep ? plural(site.tasks ?? 0, "task") : `${plural(site.done, "worker")} ended`),
    site.sent + site.received > 0 && `${bytes(site.sent)} sent`,
    site.sent + site.received > 0 && `${bytes(site.received)} received`,
  ];
  // The sites of a killed run, or of a job in a session, have changed since the last event.
  const isPast = o.state === "dead" || (!running && !finalSiteStates.includes(site.state));
  const state = isPast ? badge("idle", `was ${site.state || "unused"}`) : badge(siteStates[site.state]?.[0] ?? "idle", site.state || "unused");
  const slots = o.name ? count(site.slots) : `${count(site.slots_in_use)} of ${count(site.slots)}`;
  return h("section.card.site", { key: site.site },
    h("div.card-head", h("h3", siteName(site.site)), state),
    h("div", siteNote(site, o)),
    h("div", running && site.slots > 0 && gauge(o.name ? "Slots" : "Slots in use", slots, o.name ? site.slots : site.slots_in_use, site.slots, siteClass(site.site))),
    h("div", capped("Core hours", site.core_hours, site.max_core_hours, (x) => number(x, 3)), capped("Cost", site.usd, site.max_usd, dollars)),
    h("ul.pilots", { "aria-label": "Pilots" }, site.pilots.map(pilotChip), site.more_pilots > 0 && h("li.more", `${count(site.more_pilots)} more`)),
    h("ul.facts", facts.filter(Boolean).map((fact) => h("li", fact))));
}

function pilotChip(pilot) {
  const working = pilot.state === "up" && !page.overview.name; // a session's workers belong to its jobs
  const slots = working ? `${pilot.slots_in_use}/${pilot.slots}` : plural(pilot.slots, "slot");
  const tip = [`Pilot on ${pilot.host}`, working ? `${pilot.slots_in_use} of ${plural(pilot.slots, "slot")} in use` : pilot.reason];
  return h("li", { class: pilot.state, "data-tip": tip.filter(Boolean).join("\n") },
    h("span.host", pilot.host), h("span.slots", pilot.state === "died" ? "✕ died" : slots));
}

function warningRow(warning) {
  return h("li",
    h("span.when", elapsed(warning.at_s, 1)),
    badge(warning.note ? "idle" : "warn", warning.note ? "note" : "warning"),
    h("div.what", siteName(warning.site), message({ text: warning.text, hints: warning.hints }), warning.count > 1 && h("div.small.muted", `${count(warning.count)} times`)));
}
