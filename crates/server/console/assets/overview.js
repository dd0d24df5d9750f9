// Keeps the overview up to date, and draws its charts from the differences between two samples of the counters.

import { element, elements } from "./console.js";

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 10000;
const POINTS_MAX = 60;
const [WIDTH, HEIGHT] = [300, 64];

/** @typedef {[bound: number | null, count: number][]} Buckets The observations up to each bound, in seconds. */
/** @typedef {{ time: number, calls: Buckets, syncs: Buckets }} Sample */

/** @returns {Sample | undefined} Nothing in a keyspace, which has no charts. */
function sample() {
  const counters = document.getElementById("counters")?.dataset.counters;
  return counters ? { time: performance.now(), ...JSON.parse(counters) } : undefined;
}

/**
 * @param {Buckets} now
 * @param {Buckets} before
 * @returns {Buckets}
 */
function since(now, before) {
  // Counters begin at 0 after a restart.
  return now.map(([bound, count], index) => [bound, Math.max(0, count - (before[index]?.[1] ?? 0))]);
}

/**
 * In milliseconds, interpolated in its bucket; 0 without observations.
 * @param {Buckets} buckets
 * @returns {number}
 */
function p99(buckets) {
  const wanted = 0.99 * (buckets.at(-1)?.[1] ?? 0);
  let [start, below] = [0, 0];
  for (const [bound, count] of buckets) {
    const end = bound ?? start;
    if (count > 0 && count >= wanted) return 1000 * (start + ((end - start) * (wanted - below)) / (count - below));
    [start, below] = [end, count];
  }
  return 0;
}

/** @type {Map<string, number[]>} */
const series = new Map();

/**
 * @param {string} id
 * @param {number} value
 * @param {(value: number) => string} format
 */
function plot(id, value, format) {
  const values = [...(series.get(id) ?? [value]), value].slice(-POINTS_MAX);
  series.set(id, values);
  const top = Math.max(...values) * 1.15 || 1;
  const points = values.map((it, index) => `${(WIDTH * index) / (values.length - 1)},${HEIGHT - 1 - ((HEIGHT - 2) * it) / top}`);
  element(`#${id} polyline`).setAttribute("points", points.join(" "));
  element(`#${id} polygon`).setAttribute("points", `0,${HEIGHT} ${points.join(" ")} ${WIDTH},${HEIGHT}`);
  element(`#${id} output`).textContent = format(value);
  const peak = element(`#${id} [data-peak]`);
  peak.textContent = `${((values.length - 1) * INTERVAL_MS) / 1000} s · ${peak.dataset.peak} ${format(Math.max(...values))}`;
}

/**
 * @param {Sample} now
 * @param {Sample} before
 */
function draw(now, before) {
  const calls = since(now.calls, before.calls);
  const rate = (1000 * (calls.at(-1)?.[1] ?? 0)) / (now.time - before.time);
  plot("rate", rate, (it) => it.toLocaleString("en", { maximumFractionDigits: it < 10 ? 1 : 0 }));
  for (const [id, time] of Object.entries({ latency: p99(calls), sync: p99(since(now.syncs, before.syncs)) })) {
    plot(id, time, (it) => (it > 0 ? `${it.toFixed(1)} ms` : "–"));
  }
}

/** @returns {Promise<void>} */
async function refresh() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.status === 401) return location.reload();
  if (!response.ok) throw new Error(response.statusText);
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const part of elements("[data-live]")) {
    // A new element would lose the focus and the selection of the visitor.
    const selection = getSelection();
    const isSelected = selection?.isCollapsed === false && part.contains(selection.anchorNode);
    const isInUse = isSelected || part.querySelector(":focus-visible") !== null;
    const next = element(`#${part.id}`, fresh);
    if (!isInUse && !next.isEqualNode(part)) part.replaceWith(next);
  }
}

/** @param {Sample | undefined} before */
async function update(before) {
  let now = before;
  if (!document.hidden) {
    const isFresh = await refresh().then(() => true, () => false);
    element("#offline").hidden = isFresh;
    if (isFresh) now = sample();
    if (isFresh && now && before) draw(now, before);
  }
  setTimeout(update, INTERVAL_MS, now);
}

setTimeout(update, INTERVAL_MS / 4, sample());
