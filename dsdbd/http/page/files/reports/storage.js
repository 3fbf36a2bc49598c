/** The Storage view: what fills the disks, and which tags create the series. */

import {bar, h, notice} from "../dom.js";
import {bytes, counted, wholeNumber} from "../format.js";
import {identifier} from "../quoting.js";
import {renew} from "../renew.js";
import {INTERNAL} from "../server.js";
import {link, sum, totals, visible} from "./cells.js";
import {showReport} from "./report.js";
import {runawayNotice} from "./runaway.js";
import {makeTable} from "./table.js";

const FULL = 0.9;
const SOON_DAYS = 14;
const DATABASE = {key: "database", label: "Database"};
const GROWTH = {key: "bytes_per_day", label: "Growth per day", format: (value) => (value < 0 ? `−${bytes(-value)}` : bytes(value))};
const AMOUNTS = [
  {key: "bytes", label: "Size", format: bytes, hasBar: true},
  {key: "series", label: "Series", format: wholeNumber, hasBar: true},
  {key: "active_series", label: "Active series", format: wholeNumber},
  {key: "points", label: "Points", format: wholeNumber},
  GROWTH,
];

export function show(root, params, signal) {
  const tiles = h("dl", {class: "tiles"});
  const stored = {source: "storage", order: "bytes", empty: "There is no data in the databases that you may read."};
  const databases = makeTable({...stored, title: "Databases", shown: 5, columns: [
    {...DATABASE, isMain: true, cell: ({database}) => link(database, "storage", {database})}, ...AMOUNTS,
  ]});
  const measurements = makeTable({...stored, title: "Measurements", columns: [
    {key: "measurement", label: "Measurement", isMain: true, cell: measurementLink}, DATABASE, ...AMOUNTS,
  ]});
  const tags = makeTable({title: "Tags with the most values", source: "tags", order: "value_count", empty: "No tags.", shown: 5, columns: [
    {key: "tag", label: "Tag", isMain: true, cell: (row) => [tagLink(row), h("span", {class: "hint examples"}, visible(row.examples))]},
    {key: "measurement", label: "Measurement"}, DATABASE,
    {key: "value_count", label: "Values", format: wholeNumber, hasBar: true},
  ]});
  const disks = makeTable({title: "Disks", source: "disks", order: "used", empty: "No data nodes responded.", columns: [
    {key: "tcp_addr", label: "Node"}, {key: "path", label: "Path", isMain: true},
    {key: "total_bytes", label: "Capacity", format: bytes}, {key: "free_bytes", label: "Free", format: bytes},
    {key: "dropped_bytes", label: "Dropped", format: bytes},
    {key: "used", label: "Used", format: usage}, GROWTH, {key: "days_until_full", label: "Full in", format: forecast},
  ]});
  const hint = h("p", {class: "hint"}, "Sizes include all replicas. Large counts and growth are estimates.");
  const dropped = h("div", {});
  const runaway = h("div", {});
  const internal = h("p", {class: "hint"}, "The tags and measurements of ", link(INTERNAL, "storage", {database: INTERNAL}),
    ", which holds DSDB's own statistics, are listed when you select or search for them.");
  const forbidden = h("p", {class: "hint"}, "Only databases that you may read are shown. Disks are visible only to administrators.");

  showReport(root, params, signal, {
    view: "storage", title: "Storage", tables: ["storage", "tags", "disks"], filters: {database: "Databases"},
    content: [tiles, hint, dropped, runaway, databases.element, tags.element, measurements.element, internal, disks.element, forbidden],
    draw(found, matches, isFiltered) {
      const tagged = new Set(found.tags.filter(matches).map(measurementKey));
      const isShown = (row) => matches(row) || tagged.has(measurementKey(row));
      const rows = found.storage.filter(isShown);
      renew(tiles, totals(rows, AMOUNTS));
      renew(dropped, droppedNotice(sum(found.disks ?? [], "dropped_bytes")));
      databases.update(byDatabase(rows));
      databases.element.hidden = !rows.length;
      const listed = (all) => all.filter((row) => isFiltered || row.database !== INTERNAL);
      renew(runaway, runawayNotice(found.tags.filter((row) => row.database !== INTERNAL && matches(row)), found.storage));
      tags.update(listed(found.tags), matches);
      measurements.update(listed(found.storage), isShown);
      internal.hidden = listed(found.storage).length === found.storage.length;
      disks.update((found.disks ?? []).map((row) => ({...row, used: 1 - row.free_bytes / row.total_bytes || 0})));
      disks.element.hidden = !found.disks;
      forbidden.hidden = Boolean(found.disks);
    },
  });
}

function measurementKey({database, measurement}) {
  return JSON.stringify([database, measurement]);
}

function droppedNotice(size) {
  return size > 0 && notice("info", `The disks also keep ${bytes(size)} of dropped data for UNDROP. `,
    link("SHOW DROPPED", "explore", {lang: "influxql", q: "SHOW DROPPED", as: "table"}), " lists when it expires.");
}

function byDatabase(rows) {
  const groups = new Map(rows.map(({database}) => [database, []]));
  for (const row of rows) groups.get(row.database).push(row);
  return [...groups].map(([database, own]) => ({database, ...Object.fromEntries(AMOUNTS.map(({key}) => [key, sum(own, key)]))}));
}

function measurementLink({database: db, measurement}) {
  if (measurement === null) return h("span", {class: "hint"}, "Other and deleted measurements");
  return link(measurement, "explore", {db, q: `SELECT * FROM ${identifier(measurement)} WHERE $timeFilter GROUP BY * SLIMIT 20`});
}

function tagLink({database: db, measurement, tag}) {
  return link(tag, "explore", {db, q: `SHOW TAG VALUES FROM ${identifier(measurement)} WITH KEY = ${identifier(tag)} LIMIT 1000`});
}

function usage(part) {
  const text = `${Math.round(100 * part)} %`;
  return h("div", {class: "share"}, text, bar(part, `${text} used`, part > FULL));
}

function forecast(days) {
  if (days === null) return "–";
  if (days > 3650) return "over 10 years";
  return h("span", {class: days < SOON_DAYS && "state fail"}, days < 1 ? "less than a day" : counted(Math.floor(days), "day"));
}
