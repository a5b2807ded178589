// The map has three columns: the launcher, the hubs and the pilots. Each site is a band across the last two.

const linkKinds = {
  direct: "direct",
  reverse: "reverse",
  relayed: "relayed by a hub",
  login: "over the login",
  local: "on the same host",
  unknown: "unknown",
};

const nodeHeight = 34;
const uprightHeight = 78; // of the launcher in a narrow window, whose label runs upward
const nodeGap = 6;
const cellSize = 9; // of one pilot in a folded node
const maxCells = 600;

function networkView(network, o) {
  if (network.nodes.length === 0) {
    return empty("No network to show", o.state === "running" ? "The launcher has not reported its network yet." : "The run ended before it saved its network.");
  }
  const total = (role) => network.nodes.reduce((sum, node) => sum + (node.role === role ? node.count : 0), 0);
  const summary = [
    plural(total("hub"), "hub"),
    plural(total("pilot"), "pilot"),
    network.more_sites && `${plural(network.more_sites, "more site")} not shown`,
    o.state !== "running" && "last known state",
  ];
  const used = Object.keys(linkKinds).filter((kind) => network.links.some((l) => l.kind === kind));
  const key = legend([
    ...used.map((kind) => [h("path.link", { class: kind, d: "M-11 0H11" }), linkKinds[kind]]),
    !o.name && [h("circle.worker.site-other", { r: 4 }), o.state === "running" ? "busy worker" : "worker"],
  ]);
  return [
    card("Overlay", summary.filter(Boolean).join(" · "), networkMap(network), key),
    h("div", network.links.length > 0 && card("Links", "traffic is counted from the first node", linksTable(network))),
  ];
}

// layOut gives each node a box, and returns the bands of the sites and the size of the map.
function layOut(nodes) {
  const width = cardWidth();
  const narrow = width < 700;
  const bandLeft = Math.round(width * (narrow ? 0.13 : 0.3));
  const hubColumn = narrow ? { x: bandLeft + 10, width: 84 } : { x: bandLeft + 120, width: 140 };
  const pilotWidth = Math.min(300, Math.round(width * (narrow ? 0.42 : 0.25)));
  const pilotColumn = { x: width - (narrow ? 8 : 16) - pilotWidth, width: pilotWidth };
  const heightOf = (node) => {
    if (narrow && node.role === "launcher") return uprightHeight;
    if (!node.folded || node.role !== "pilot") return nodeHeight;
    return nodeHeight + 6 + cellSize * Math.ceil(Math.min(maxCells, node.count) / cellsPerRow(pilotWidth));
  };
  const boxes = new Map();
  const stackHeight = (list) => list.reduce((sum, node) => sum + heightOf(node) + nodeGap, -nodeGap);
  const stack = (list, column, middle) => {
    let y = middle - stackHeight(list) / 2;
    for (const node of list) {
      boxes.set(node.id, { ...column, y, height: heightOf(node), middle: y + heightOf(node) / 2 });
      y += heightOf(node) + nodeGap;
    }
  };
  const bands = [];
  let top = 1;
  for (const site of new Set(page.overview.sites.map((s) => s.site).concat(nodes.map((node) => node.site)))) {
    const [hubs, pilots] = ["hub", "pilot"].map((role) => nodes.filter((node) => node.site === site && node.role === role));
    if (hubs.length + pilots.length === 0) continue;
    const height = Math.max(hubs.length ? stackHeight(hubs) + 64 : 64, stackHeight(pilots) + (narrow ? 72 : 28));
    stack(hubs, hubColumn, top + height / 2);
    stack(pilots, pilotColumn, top + height / 2);
    bands.push({ site, x: bandLeft, y: top, width: width - bandLeft - 1, height, pilots });
    top += height + 12;
  }
  const height = Math.max(top - 10, uprightHeight + 2);
  stack(nodes.filter((node) => node.role === "launcher"), { x: 1, width: narrow ? 22 : 110 }, Math.min(height / 2, 320));
  return { boxes, bands, width, height, narrow };
}

function cellsPerRow(width) {
  return Math.floor((width - 22) / cellSize);
}

function networkMap(network) {
  const { boxes, bands, width, height, narrow } = layOut(network.nodes);
  const most = Math.max(1, ...network.links.map(traffic));
  const nodes = new Map(network.nodes.map((node) => [node.id, node]));
  // A link to a pilot that is relayed or shares the hub's login is drawn from the hub, just below the hub's own link.
  const relayOf = (l) => ["relayed", "login"].includes(l.kind) && network.links.find((other) => other.b === l.b && nodes.get(other.a).role === "hub" && other !== l);
  const lowered = (box) => ({ ...box, middle: box.middle + 6 });
  const lines = network.links.map((l) => {
    const relay = nodes.get(l.b).role === "pilot" && relayOf(l);
    const [a, b] = relay ? [boxes.get(relay.a), boxes.get(l.b)].map(lowered) : [boxes.get(l.a), boxes.get(l.b)];
    return linkLine(l, a, b, most, nodes);
  });
  // Each node gets one label for the links that lead to it.
  const labels = !narrow && network.nodes.map((node) => {
    const box = boxes.get(node.id);
    const links = network.links.filter((l) => l.b === node.id && boxes.get(l.a).x !== box.x);
    const time = links.find((l) => l.rtt_ms)?.rtt_ms;
    const size = Math.max(0, ...links.map(traffic));
    const text = [time && duration(time / 1000), size && bytes(size)].filter(Boolean).join(" · ");
    return h("text.link-label", { x: box.x - 8, y: box.middle - 6, "text-anchor": "end" }, text);
  });
  return chart("Map of the overlay network", width, height, {},
    bands.map((band) => h("rect.band", { class: siteClass(band.site), x: band.x, y: band.y, width: band.width, height: band.height, rx: 12 })),
    lines,
    labels,
    bands.map(bandTitle),
    network.nodes.map((node) => nodeBox(node, boxes.get(node.id))));
}

function bandTitle(band) {
  const total = band.pilots.reduce((sum, node) => sum + node.count, 0);
  const open = page.route.query.get("open") === band.site;
  const toggle = !snapshot && (open || band.pilots.some((node) => node.folded)) &&
    h("a", { href: here({ open: open ? null : band.site }) }, h("tspan.toggle", { dx: 10 }, open ? "fold" : "unfold"));
  return h("text.band-title", { x: band.x + 14, y: band.y + 22 },
    shorten(band.site, 24), h("tspan.faint", { dx: 8 }, plural(total, "pilot")), toggle);
}

function traffic(l) {
  return (l.a_to_b ?? 0) + (l.b_to_a ?? 0);
}

function nodeName(node) {
  if (node.folded) return `${plural(node.count, node.role)} at ${node.site}`;
  return node.role === "launcher" ? "launcher" : `${node.role} on ${node.host || node.site}`;
}

function linkLine(l, a, b, most, nodes) {
  const right = a.x + a.width;
  const arc = Math.min(90, 24 + Math.abs(a.middle - b.middle) / 5);
  const end = right + Math.min(240, Math.max(b.x - right - 110, Math.min(b.x - right, 80))); // the rest is straight, for the label
  const d = a.x === b.x
    ? `M${a.x} ${a.middle + 8}C${a.x - arc} ${a.middle + 8} ${b.x - arc} ${b.middle - 8} ${b.x} ${b.middle - 8}`
    : `M${right} ${a.middle}C${(right + end) / 2} ${a.middle} ${(right + end) / 2} ${b.middle} ${end} ${b.middle}H${b.x}`;
  const tip = [
    `${nodeName(nodes.get(l.a))} – ${nodeName(nodes.get(l.b))}`,
    `${plural(l.count, "link")}, ${linkKinds[l.kind]}`,
    l.rtt_ms && `round trip ${duration(l.rtt_ms / 1000)}`,
    traffic(l) && `${bytes(l.a_to_b)} sent, ${bytes(l.b_to_a)} received`,
  ];
  return h("g", { "data-tip": tip.filter(Boolean).join("\n") },
    h("path.link", { class: l.kind, d, style: `stroke-width: ${(1.3 + 2.2 * Math.sqrt(traffic(l) / most)).toFixed(1)}` }),
    h("path.hit", { d }));
}

function nodeBox(node, box) {
  const state = node.folded ? "" : (node.dead && "dead") || (node.gone && "gone") || "";
  const tip = [
    nodeName(node),
    node.slots && !page.overview.name && `${plural(node.workers ?? 0, "worker")}, ${plural(node.slots, "slot")}`,
    node.dead && (node.folded ? `${count(node.dead)} died or unreachable` : "died or unreachable"),
    node.gone && (node.folded ? `${count(node.gone)} left` : "has left"),
  ];
  const right = (text) => h("text.faint", { x: box.width - 12, y: 21.5, "text-anchor": "end" }, text);
  const isUpright = node.role === "launcher" && box.height > box.width;
  const small = box.width < 140;
  let title = node.folded ? plural(node.count, node.role) : shorten(node.host || node.site, Math.floor(box.width / (small ? 10 : 14)));
  let content = !small && right(node.role);
  if (node.role === "launcher") [title, content] = ["Launcher", null];
  if (node.role === "pilot") content = node.slots > box.width / 30 ? right(`${count(node.workers)} / ${count(node.slots)}`) : workerDots(node, box);
  if (node.role === "pilot" && node.folded) content = [box.width > 200 && right(plural(node.workers ?? 0, "worker")), pilotCells(node, box)];
  if (node.role === "pilot" && page.overview.name) content = right(plural(node.slots ?? 0, "slot")); // a session's workers belong to its jobs
  if (state) content = right(state === "dead" ? "✕ died" : "left");
  return h("g.node", { class: `${node.role} ${state}`, transform: `translate(${box.x} ${box.y})`, "data-tip": tip.filter(Boolean).join("\n") },
    h("rect.box", { width: box.width, height: box.height, rx: node.role === "hub" ? 17 : 8 }),
    h("text", isUpright ? { transform: `translate(15.5 ${box.height / 2}) rotate(-90)`, "text-anchor": "middle" } : { x: 14, y: 21.5 }, title),
    content);
}

function workerDots(node, box) {
  return Array.from({ length: node.slots ?? 0 }, (_, i) => {
    const kind = i < node.workers ? `worker ${siteClass(node.site)}` : "free";
    return h("circle", { class: kind, cx: box.width - 16 - 10 * (node.slots - 1 - i), cy: 17, r: 4 });
  });
}

// pilotCells draws a square for each pilot of a folded node. A very large node gets a proportional sample.
function pilotCells(node, box) {
  const cells = Math.min(maxCells, node.count);
  const share = (n) => Math.ceil(((n ?? 0) * cells) / node.count);
  const perRow = cellsPerRow(box.width);
  const paths = { busy: "", free: "", dead: "" };
  for (let i = 0; i < cells; i++) {
    const [x, y] = [14 + (i % perRow) * cellSize, nodeHeight - 2 + Math.floor(i / perRow) * cellSize];
    if (i >= cells - share(node.dead)) {
      paths.dead += `M${x} ${y}l7 7m0 -7l-7 7`;
    } else {
      paths[i < share(node.busy) ? "busy" : "free"] += `M${x} ${y}h7v7h-7z`;
    }
  }
  return [h("path", { class: siteClass(node.site), d: paths.busy }), h("path.free", { d: paths.free }), h("path.cross", { d: paths.dead })];
}

function linksTable(network) {
  const nodes = new Map(network.nodes.map((node) => [node.id, node]));
  const known = (value, format) => (value ? format(value) : h("span.muted", "–"));
  return table(
    [
      { title: "From", cell: (l) => nodeName(nodes.get(l.a)), class: "fit" },
      { title: "To", cell: (l) => nodeName(nodes.get(l.b)), class: "fit" },
      { title: "Site", cell: (l) => siteName(nodes.get(l.b).site), class: "fit" },
      { title: "Kind", cell: (l) => linkKinds[l.kind] + (l.count > 1 ? ` × ${count(l.count)}` : ""), class: "fit" },
      { title: "Round trip", cell: (l) => known(l.rtt_ms / 1000, duration), class: "number" },
      { title: "Sent", cell: (l) => known(l.a_to_b, bytes), class: "number" },
      { title: "Received", cell: (l) => known(l.b_to_a, bytes), class: "number" },
    ],
    network.links,
  );
}
