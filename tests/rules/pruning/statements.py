"""Random statements about a few hosts, in every query language."""

import json
import random
import re

from tests.rules.pruning import clients
from tests.rules.pruning.clients import Case
from tests.rules.pruning.data import DAY, HOSTS, HOUR, START

_ODD_NAMES = ("rare", "status", "rack", "changed", "widened", "host", "dc", "only", "absent", "n", '"Value"', '"DC"')
_FILTERS = (
    *("dc = 'x'", "dc = 'y'", "dc != 'x'", "status != 'ok'", "status = 'ok'", "rack != 'r1'", "rack = ''"),
    *("value > 50", "rare > 10", "changed > 20", "host != 'a'", "host = ''", "host = dc", "dc > 'x'", "host = 1"),
)
SHOW_FORMS = (
    *("MEASUREMENTS", "SERIES {}", "TAG KEYS {}", "TAG VALUES {} WITH KEY = dc", "TAG VALUES {} WITH KEY =~ /./"),
    *("TAG VALUES {} WITH KEY IN (host, rack)", "MEASUREMENTS WITH MEASUREMENT =~ /c/", "FIELD KEYS {}"),
    *(
        f"{subject} {exact}CARDINALITY {{}}" + " WITH KEY != dc" * (subject == "TAG VALUES")
        for subject in ("SERIES", "MEASUREMENT", "TAG KEY", "FIELD KEY", "TAG VALUES")
        for exact in ("", "EXACT ")
    ),
)


class Statements(random.Random):
    """Each public method returns a random ``Case``."""

    def _any(self, *choices):
        return self.choice(choices)

    def _mostly(self, usual, *others):
        return usual if self.random() < 0.7 else self.choice(others)

    def _host(self):
        return self.choice((*HOSTS, *"aabbc", "unknown"))

    def _alternatives(self):
        return "|".join(re.sub(r"[.|\\]", r"\\\g<0>", self._host()) for _ in range(self._any(1, 2)))

    def _times(self):
        low = START + self._any(0, 0, 1) * DAY + self._mostly(0, 6 * HOUR, 1000)
        return low, low + self._any(12 * HOUR, DAY - 1, DAY - 1, 4 * DAY)

    def _name(self):
        return self._mostly("value", *_ODD_NAMES)

    def _combined(self, on_host, *filters):
        form = self._any("H", "H", "H", "H AND F", "F AND H", self._any("H OR H", "H OR F", "H AND H", "H AND F OR H"))
        return re.sub("[HF]", lambda part: on_host() if part[0] == "H" else self._any(*_FILTERS, *filters), form)

    def _influxql_host(self):
        text, regex = "'" + re.sub(r"['\\]", r"\\\g<0>", self._host()) + "'", self._alternatives()
        return self._mostly(
            self._any(f"host = {text}", f"host =~ /^({regex})$/"),
            *(f"host::tag = {text}", f"host::field = {text}", f"{text} = host", f"host !~ /^({regex})$/"),
            *(f"host =~ /^{regex}$/", f"host =~ /^({regex}|)$/", f"host =~ /(?i)^({regex})$/", "dc = 'y'"),
        )

    def _condition(self):
        return "(" + self._combined(self._influxql_host, "_name = 'cpu'", "only != 'x'", "status::tag = ''") + ")"

    def _timed_condition(self):
        low, high = self._times()
        return f"{self._condition()} AND time >= {low}s AND time <= {high}s"

    def _source(self):
        return self._any("cpu", self._any("cpu", "mem", "clash", "lone", "cpu, mem", "mem, lone", "/^c/", "/u|m/"))

    def _select(self, depth=0, into=""):
        name = self._mostly(self._name(), "*", "/a/", self._name() + self._any("::integer", "::tag", "::field"))
        call = f"{self._any('count', 'sum', 'mean', 'max', 'last', 'median')}({name})"
        transformed = f"{self._any('derivative', 'difference', 'cumulative_sum')}({call})"
        other = self.choice(_ODD_NAMES) + self._mostly("", "::tag", "::field", "::string")
        rare = self._any(f"top(value, {other}, 2)", f"value + {other}", f"count(distinct({other}))", f"max(n), {other}")
        column = self._any(name, f"{name}, {other}", call, f"{call} AS value", transformed, rare)
        has_buckets = column == transformed or (column.startswith(call) and self.random() < 0.5)
        source, where = self._source(), self._timed_condition()
        where = self._mostly(
            where, f"({where}) OR ({self._timed_condition()})", f"{self._condition()} AND time < {START + 2 * DAY}s"
        )
        if depth < 2 and self.random() < 0.2:
            source = f"({self._select(depth + 1)})" + self._mostly("", ", mem", f", ({self._select(2)})")
            where = self._any(where, f"{self.choice(_FILTERS)} AND time >= {START}s AND time < {START + 2 * DAY}s")
        groups = ["time(6h)"] * has_buckets + self._any(
            [], [], ["host"], [self._any("dc", "rack", "status", "*", "/c/")]
        )
        text = f"SELECT {column}{into} FROM {source} WHERE {where}" + f" GROUP BY {', '.join(groups)}" * bool(groups)
        text += self._mostly("", " fill(none)", " fill(0)", " fill(previous)") * has_buckets
        return text + self._mostly(
            "", " LIMIT 2", " SLIMIT 1", " SLIMIT 2 SOFFSET 1", " ORDER BY time DESC" * (not depth)
        )

    def select(self):
        return Case(clients.influxql, self._select(into=" INTO TARGET" * (self.random() < 0.06)))

    def subquery(self):
        """Return a statement in which only the outer condition selects the hosts."""
        call = f"{self._any('count', 'sum', 'max', 'last', 'median')}({self._name()})"
        column = self._any(call, call, f"difference({call})", self._name(), "top(value, dc, 2)") + " AS x"
        column += self._mostly("", "", ", dc AS host", ", host", ", last(status) AS host", ", *", ", min(n)")
        groups = self._mostly("host", "*", "host, dc", "host::tag", "dc", "/o/")
        groups += ", time(6h)" * (call in column and self.random() < 0.7)
        where = self._mostly("", f"WHERE {self.choice(_FILTERS)}", f"WHERE {self._timed_condition()} OR dc = 'y'")
        endings = ("", "fill(none)", "fill(0)", "fill(previous)", "LIMIT 2", "SLIMIT 2", "SLIMIT 2 SOFFSET 1")
        source = f"(SELECT {column} FROM {self._source()} {where} GROUP BY {groups} {self._mostly(*endings)})"
        source = self._mostly(source, source, f"{source}, mem", f"(SELECT x FROM {source} GROUP BY host)")
        where = self._mostly(
            self._timed_condition(),
            f"({self._timed_condition()}) OR ({self._timed_condition()})",
            f"{self._condition()} AND time < {START + 2 * DAY}s",
        )
        outer = self._any("x", "sum(x)", "count(x)", self._any("*", "max(x), host", "first(x)"))
        groups = self._any("", "GROUP BY host", "GROUP BY dc", "GROUP BY time(12h), *" * ("(" in outer))
        return Case(clients.influxql, f"SELECT {outer} FROM {source} WHERE {where} {groups} {self._mostly(*endings)}")

    def show(self):
        form = self.choice(SHOW_FORMS)
        text = "SHOW " + form.format(self._any("", f"FROM {self._source()}"))
        if "FIELD KEYS" not in form:
            text += f" WHERE {self._mostly(self._condition(), self._condition(), self._timed_condition())}"
        ending = self._any(" GROUP BY dc", " GROUP BY *") if "CARDINALITY" in form else " LIMIT 2 OFFSET 1"
        return Case(clients.influxql, text + self._mostly("", ending))

    def _matchers(self):
        names = ("cpu_n", "cpu_rare", "cpu_changed", "mem", "clash", "lone", "level", "latency_bucket")
        name = self._mostly(("=", self._any("cpu", self.choice(names))), ("=~", "cpu|mem"), ("=~", "l.*"))
        regex = self._alternatives()
        usual = self._any(("=", self._host()), ("=~", regex), ("=~", f"({regex})"))
        host = self._mostly(usual, ("!=", "a"), ("=", ""), ("=~", f"{regex}|"), ("!~", regex), ("=~", "a.*"))
        other = self._any(("dc", "=", "y"), ("le", "=", "1"), ("rack", "=", ""), ("status", "!=", "ok"))
        return [("__name__", *name), ("host", *host), *self._mostly([], [other])]

    def _selector(self):
        return "{" + ",".join(name + op + json.dumps(text) for name, op, text in self._matchers()) + "}"

    def promql(self):
        low, high = self._times()
        if self.random() < 0.2:
            return Case(clients.remote_read, self._matchers(), (low, high))
        if self.random() < 0.4:
            path = self._any("series", "labels", "label/dc/values", "label/host/values", "label/__name__/values")
            selectors = [self._selector() for _ in range(self._mostly(1, 2))]
            return Case(clients.promql, path, {"match[]": selectors, "start": low, "end": high})
        query = self._any(
            *("last_over_time({}[1d])", "sum by (dc) (sum_over_time({}[6h]))", "increase({}[1d] offset 1h)"),
            *("absent_over_time({}[6h])", "last_over_time({}[6h]) or last_over_time({}[1d])"),
            "histogram_quantile(0.5, last_over_time({}[1d]))",
        ).format(self._selector(), self._selector())
        if self.random() < 0.5:
            return Case(clients.promql, "query", {"query": query, "time": high})
        return Case(clients.promql, "query_range", {"query": query, "start": low, "end": high, "step": "6h"})

    def sql(self):
        parameters = []

        def value(_):
            if self.random() < 0.7:
                return "'" + self._host().replace("'", "''") + "'"
            parameters.append(self._host())
            return f"${len(parameters)}"

        def on_host():
            odd = ("HOST = ?", "NOT host = ?", "host IS NULL", "lower(host) = ?", "m.host = ?", "host = ANY(ARRAY[?])")
            return re.sub(r"\?", value, self._mostly(self._any("host = ?", "host IN (?, ?)"), *odd))

        # A failed cast quotes whichever value was read first.
        where = self._combined(on_host, "rack IS NULL").replace("host = 1", "host = '1'")
        times = self._any("", " AND time >= to_timestamp({}) AND time < to_timestamp({})".format(*self._times()))
        rows = f"FROM {self._mostly('cpu', 'mem', 'clash', 'lone', 'CPU')} m WHERE ({where}){times}"
        name = self._any(self._name(), self._mostly(self.choice(_ODD_NAMES), "VALUE", "time_ns", '"changed::string"'))
        call = f"{self._any('count', 'sum', 'max', 'avg')}({name})"
        usual = self._any(
            f"SELECT time, {name} {rows} ORDER BY time" + self._any("", " DESC LIMIT 2"),
            f"SELECT {call}, count(*) {rows}",
            f"SELECT date_trunc('day', time) AS t, host, {call} {rows} GROUP BY 1, 2 ORDER BY t, 2",
        )
        unusual = self._any("*", "m", "m.*", "#3", "rack.upper()", "lag(value) OVER (ORDER BY time)")
        text = self._mostly(
            usual,
            f"SELECT {unusual} {rows} ORDER BY time",
            f"SELECT host AS t, {call} {rows} GROUP BY t ORDER BY 1",
            f"SELECT count(*) FROM (SELECT host {rows}) s NATURAL JOIN mem",
            f"SELECT time, (SELECT max(value) FROM cpu) {rows} ORDER BY time",
        )
        return Case(clients.sql, text, parameters)

    def postgresql(self):
        return self.sql()._replace(client=clients.postgresql)
