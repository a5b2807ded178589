// The functions in this file format figures for people.

function count(n) {
  return (n ?? 0).toLocaleString("en-US");
}

function plural(n, word) {
  return `${count(n)} ${word}${n === 1 ? "" : "s"}`;
}

// number formats x with at most the given number of significant digits, but never rounds the digits before the point.
function number(x, digits = 4) {
  if (x == null) return "";
  const whole = Math.round(x);
  const showsNoFraction = whole === x || Math.abs(x) >= 10 ** (digits - 1);
  if (showsNoFraction && Math.abs(x) < 1e12) return Math.abs(whole) < 1e4 ? String(whole) : count(whole);
  const rounded = Number(x.toPrecision(digits));
  const extreme = Math.abs(x) < 1e-3 || Math.abs(x) >= 1e9;
  return extreme ? rounded.toExponential().replace("e+", "e") : String(rounded);
}

function percent(share) {
  if (share > 0 && share < 0.01) return "<1%";
  return `${share > 0.99 && share < 1 ? 99 : Math.round(100 * share)}%`;
}

function bytes(n) {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (n ??= 0; n >= 999.5 && unit < units.length - 1; unit++) n /= 1000;
  return `${Number(n.toPrecision(3))} ${units[unit]}`;
}

function duration(seconds) {
  if (!seconds) return "0 s";
  if (seconds < 0.9995) return `${Number((seconds * 1000).toPrecision(seconds < 0.01 ? 2 : 3))} ms`;
  if (seconds < 59.5) return `${Number(seconds.toPrecision(seconds < 10 ? 2 : 3))} s`;
  const whole = Math.round(seconds);
  const pair = (a, aUnit, b, bUnit) => `${Math.floor(a)} ${aUnit}` + (b >= 1 ? ` ${Math.floor(b)} ${bUnit}` : "");
  if (whole < 3600) return pair(whole / 60, "min", whole % 60, "s");
  if (whole < 172800) return pair(whole / 3600, "h", (whole % 3600) / 60, "min");
  return pair(whole / 86400, "d", (whole % 86400) / 3600, "h");
}

function coreTime(seconds) {
  return seconds < 360 ? `${number(seconds, 3)} core s` : `${number(seconds / 3600, 3)} core h`;
}

// elapsed formats a point on the time axis, precisely enough to tell apart points that are step seconds apart.
function elapsed(seconds, step) {
  const decimals = Math.max(0, Math.min(3, Math.ceil(-Math.log10(step) - 1e-9)));
  seconds = Number(Math.max(0, seconds).toFixed(decimals));
  const rest = (seconds % 60).toFixed(decimals).padStart(decimals ? decimals + 3 : 2, "0");
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes}:${rest}`;
  return `${Math.floor(minutes / 60)}:${String(minutes % 60).padStart(2, "0")}:${rest}`;
}

// clock formats a time in the reader's time zone. The live page omits today's date.
function clock(time) {
  const date = new Date(time);
  const options = { hour: "2-digit", minute: "2-digit" };
  if (snapshot) options.year = "numeric";
  if (snapshot || date.toDateString() !== new Date().toDateString()) Object.assign(options, { month: "short", day: "numeric" });
  return date.toLocaleString(undefined, options);
}

function dollars(amount) {
  return amount > 0 && amount < 0.005 ? "<$0.01" : `$${(amount ?? 0).toFixed(2)}`;
}

// shorten removes the middle of a long text. It keeps more of the end, in which paths and names usually differ.
function shorten(text, length) {
  if (text.length <= length) return text;
  const head = Math.floor(length / 3);
  const tail = Math.max(1, Math.floor(length) - head - 1);
  return `${text.slice(0, head)}…${text.slice(-tail)}`;
}

// terminalText returns a program's output as a terminal would show it, without colours. A carriage return starts
// its line again, as in a progress bar.
function terminalText(text) {
  const plain = text.replace(/\x1b\[[0-?]*[ -/]*[@-~]/g, "").replace(/[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]/g, "\ufffd");
  return plain
    .split("\n")
    .map((line) => line.split("\r").findLast(Boolean) ?? "")
    .join("\n");
}
