/** Generates realistic sample data: the weather in three cities and the load of two hosts. Has no side effects. */

export const DATABASE = "sample";
/** The query that the Explore view initially runs on the sample data. */
export const QUERY = 'SELECT "temperature" FROM "weather" WHERE $timeFilter GROUP BY "place"';
export const SPAN = "6h";

const SPAN_S = 6 * 3600;
const WEATHER_STEP_S = 60;
const LOAD_STEP_S = 10;
const DAY_S = 86_400;
const PLACES = [
  {place: "Bern", country: "CH", mean: 11, swing: 6, pressure: 952, wind: 6},
  {place: "Lisbon", country: "PT", mean: 18, swing: 4, pressure: 1016, wind: 14},
  {place: "Oslo", country: "NO", mean: 3, swing: 3, pressure: 1004, wind: 9},
];
const MACHINES = [
  {host: "web1", role: "web", busy: 24, memory: 5.1e9, jobEvery_s: 3600},
  {host: "db1", role: "database", busy: 41, memory: 11.8e9, jobEvery_s: 5400},
];

/** Returns line protocol for the six hours before `now_s`, with timestamps in seconds. */
export function sampleLines(now_s) {
  const lines = [];
  const from_s = now_s - SPAN_S;
  for (let time = from_s; time <= now_s; time += WEATHER_STEP_S) {
    PLACES.forEach((place, number) => lines.push(weather(place, number * 100, time)));
  }
  for (let time = from_s; time <= now_s; time += LOAD_STEP_S) {
    MACHINES.forEach((machine, number) => lines.push(load(machine, 1000 + number * 100, time)));
  }
  return lines.join("\n");
}

function weather({place, country, mean, swing, pressure, wind}, seed, time) {
  // Warmest in the afternoon; clouds come and go within the hour.
  const sun = Math.sin((time / DAY_S - 0.375) * 2 * Math.PI);
  const temperature = mean + swing * sun + 2.5 * drift(seed, time / 3600) + 0.15 * noise(seed + 1, time / 90);
  const humidity = Math.min(Math.max(68 - 14 * sun - 12 * drift(seed, time / 3600), 15), 100);
  const gusts = Math.max(wind * (1 + 0.8 * drift(seed + 2, time / 1800) + 0.3 * noise(seed + 3, time / 60)), 0);
  return `weather,country=${country},place=${place} temperature=${temperature.toFixed(2)},humidity=${humidity.toFixed(1)},` +
    `pressure=${(pressure + 3 * drift(seed + 4, time / 7200)).toFixed(1)},wind=${gusts.toFixed(1)} ${time}`;
}

function load({host, role, busy, memory, jobEvery_s}, seed, time) {
  // A job starts periodically, and its load decays within minutes.
  const job = 45 * Math.exp(-(time % jobEvery_s) / 400);
  const cpu = Math.min(Math.max(busy + job + 12 * drift(seed, time / 1200) + 3 * noise(seed + 1, time / 10), 1), 100);
  const used = memory * (1 + 0.08 * drift(seed + 2, time / 5400) + job / 600);
  const requests = Math.max(Math.round(cpu * 7 * (1 + 0.2 * drift(seed + 3, time / 600))), 0);
  return `machine,host=${host},role=${role} cpu=${cpu.toFixed(1)},memory=${Math.round(used)}i,requests=${requests}i ${time}`;
}

/** Returns natural-looking noise: slow waves overlaid with smaller, faster ones. */
function drift(seed, at) {
  return noise(seed, at) + 0.5 * noise(seed + 17, at * 2.3) + 0.25 * noise(seed + 31, at * 5.1);
}

/** Returns deterministic, smoothly interpolated noise between -1 and 1. */
function noise(seed, at) {
  const left = Math.floor(at);
  const part = at - left;
  const weight = part * part * (3 - 2 * part);
  return scattered(seed, left) * (1 - weight) + scattered(seed, left + 1) * weight;
}

function scattered(seed, number) {
  const value = Math.sin(number * 12.9898 + seed * 78.233) * 43758.5453;
  return 2 * (value - Math.floor(value)) - 1;
}
