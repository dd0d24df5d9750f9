// Draws the charts of the overview from the differences between the member's samples of its counters.

import { element } from "./console.js";

const WIDTH = 300;
const HEIGHT = 64;
/** In a shorter interval, a single request would look like a peak. */
const INTERVAL_MIN_S = 2;

/**
 * @typedef {object} Sample
 * @property {number} age In seconds.
 * @property {number} requests
 * @property {number[]} latency The observations up to each bound, and then all observations.
 * @property {number[]} sync The same.
 */
/** @typedef {{ start: Sample, end: Sample }} Interval */

/** @type {{ sample: Sample, timeMs: number } | undefined} The last sample of the previous drawing. */
let previous;

export function drawCharts() {
  // A tenant has no charts.
  const counters = document.getElementById("counters")?.dataset.counters;
  if (!counters) return;

  /** @type {{ bounds: { latency: number[], sync: number[] }, samples: Sample[] }} */
  const { bounds, samples } = JSON.parse(counters);
  const used = samples.filter(({ age }, index) => index === 0 || age === 0 || age >= INTERVAL_MIN_S);
  const intervals = used.slice(1).map((end, index) => ({ start: used[index] ?? end, end }));
  const last = intervals.at(-1);
  if (!last) return;

  // The large figure is that since the previous drawing, unless the member has a newer sample.
  const timeMs = performance.now();
  const drawn = previous && { ...previous.sample, age: (timeMs - previous.timeMs) / 1000 };
  const current = drawn && drawn.age < last.start.age ? { start: drawn, end: last.end } : last;
  previous = { sample: last.end, timeMs };

  plot("rate", intervals, current, rate, (it) => it.toLocaleString("en", { maximumFractionDigits: it < 10 ? 1 : 0 }));
  for (const id of /** @type {const} */ (["latency", "sync"])) {
    /** @param {Interval} interval */
    const measure = ({ start, end }) => p99(bounds[id], end[id].map((count, index) => count - (start[id][index] ?? 0)));
    plot(id, intervals, current, measure, (it) => (it > 0 ? `${it.toFixed(1)} ms` : "–"));
  }
}

/** @param {Interval} interval */
function rate({ start, end }) {
  return Math.max(0, end.requests - start.requests) / (start.age - end.age);
}

/**
 * In milliseconds, interpolated in its bucket; 0 without observations.
 * @param {number[]} bounds In seconds.
 * @param {number[]} counts
 * @returns {number}
 */
function p99(bounds, counts) {
  const wanted = 0.99 * (counts.at(-1) ?? 0);
  if (wanted <= 0) return 0;

  const index = counts.findIndex((count) => count >= wanted);
  const below = counts[index - 1] ?? 0;
  const start = bounds[index - 1] ?? 0;
  const end = bounds[index] ?? start;
  return 1000 * (start + ((end - start) * (wanted - below)) / ((counts[index] ?? 0) - below));
}

/**
 * @param {string} id
 * @param {Interval[]} intervals
 * @param {Interval} current
 * @param {(interval: Interval) => number} measure
 * @param {(value: number) => string} format
 */
function plot(id, intervals, current, measure, format) {
  const seconds = intervals[0]?.start.age ?? 0;
  const highest = Math.max(...intervals.map(measure), measure(current));
  const points = intervals.flatMap((interval, index) => {
    const y = HEIGHT - 1 - ((HEIGHT - 2) * measure(interval)) / (highest * 1.15 || 1);
    const end = `${WIDTH * (1 - interval.end.age / seconds)},${y}`;
    return index === 0 ? [`0,${y}`, end] : [end];
  });
  element(`#${id} polyline`).setAttribute("points", points.join(" "));
  element(`#${id} polygon`).setAttribute("points", `0,${HEIGHT} ${points.join(" ")} ${WIDTH},${HEIGHT}`);

  element(`#${id} output`).textContent = format(measure(current));
  const peak = element(`#${id} [data-peak]`);
  peak.textContent = `${peak.dataset.peak} ${format(highest)}`;

  const ago = new Intl.RelativeTimeFormat(document.documentElement.lang);
  const start = seconds < 120 ? ago.format(-Math.ceil(seconds), "second") : ago.format(-Math.floor(seconds / 60), "minute");
  element(`#${id} [data-start]`).textContent = start;
}
