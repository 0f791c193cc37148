"""The SQL definitions of an archive's views over its block files. All views identify a block by its number.

The ``gauges`` view reimplements :mod:`ingest.profiles.gauges` in SQL, because an archive is read without NumPy. A test
compares the two implementations on random data.
"""

from __future__ import annotations

from typing import Final

CPU_TIME: Final = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
CPU_SURPLUS: Final = "sampling_surplus:surplus:nanoseconds::"
#: Each of these is defined with the prefix ``all_``, where an archive of CPU time also has its surplus.
FILTERED_VIEWS: Final = ("whole_profiles", "profiles", "series", "samples")

#: One row per stored profile and sample type, with all its sample groups. ``{rows}`` is a subquery for the
#: deduplicated rows of the files.
WHOLE_PROFILES: Final = """
CREATE VIEW all_whole_profiles AS
SELECT s.tenant, s.service_name, s.profile_type, s.type, s.labels, make_timestamp_ns(p.time_ns) AS time, p.time_ns,
       p.duration_ns, p.period, p.total_value, p.profile_id, p.block, p.stack_ids, p."values", p.span_ids, p.trace_ids
FROM ({rows}) p JOIN senders s USING (block, series_index)
"""

PROFILES: Final = "CREATE VIEW all_profiles AS FROM all_whole_profiles"

#: The rows of the files if blocks have label sets, with the span and trace id of each sample. In a block with spans,
#: a sample without one has zeros, also if its row has no span list.
#:
#: The views use ``list_select``, because each slice of a list costs DuckDB time in proportion to the whole list.
LABELLED_ROWS: Final = """
CREATE VIEW labelled_rows AS
SELECT r.* EXCLUDE (span_ids, trace_ids),
       coalesce(r.span_ids, list_transform(
           list_select(coalesce(l.span_ids, []), span_indexes), lambda id: coalesce(id, 0))) AS span_ids,
       coalesce(r.trace_ids, list_transform(
           list_select(coalesce(l.trace_ids, []), span_indexes), lambda id: coalesce(id, unhex(repeat('0', 32)))
       )) AS trace_ids
FROM ({rows}) r LEFT JOIN span_lists l USING (block, span_list_id)
"""

#: Like ``PROFILES``, if blocks have label sets: each sample group is a profile. Its id is derived as in
#: ``ingest.profiles.labels.sample_labels``. ``firsts`` has the position of each group's first sample. Groups are not
#: empty. It is NULL in a row with only one group, which needs no splitting.
LABELLED_PROFILES: Final = """
CREATE VIEW all_profiles AS
WITH bounded AS (
    SELECT *, CASE WHEN len(label_set_sizes) > 1 THEN list_where(
        generate_series(1, list_sum(label_set_sizes)::BIGINT),
        flatten(list_transform(label_set_sizes, lambda size: list_resize([true], size, false)))) END AS firsts
    FROM labelled_rows
),
numbered AS (
    SELECT *, unnest(coalesce(label_set_ids, [0])) AS label_set_id, generate_subscripts(label_set_ids, 1) AS number
    FROM bounded
),
located AS (SELECT *, range(firsts[number], firsts[number] + label_set_sizes[number]) AS positions FROM numbered),
grouped AS (
    SELECT block, series_index, label_set_id, profile_id, time_ns, duration_ns, period,
           coalesce(list_sum(list_select("values", positions))::BIGINT, total_value) AS total_value,
           coalesce(list_select(stack_ids, positions), stack_ids) AS stack_ids,
           coalesce(list_select("values", positions), "values") AS "values",
           coalesce(list_select(span_ids, positions), span_ids) AS span_ids,
           coalesce(list_select(trace_ids, positions), trace_ids) AS trace_ids
    FROM located
)
SELECT s.tenant, s.service_name, s.profile_type, s.type, s.labels, make_timestamp_ns(p.time_ns) AS time, p.time_ns,
       p.duration_ns, p.period, p.total_value, xor(p.profile_id::BIT, s.id_mask)::BLOB AS profile_id, p.block,
       p.stack_ids, p."values", p.span_ids, p.trace_ids
FROM grouped p JOIN labelled_series s USING (block, series_index, label_set_id)
"""

#: Rows of blocks that overlap no other block in time.
ALONE: Final = "SELECT * FROM alone_rows WHERE {range}"

#: Rows of overlapping blocks. Of several replicas of a profile, the most recently compacted one is used, because a
#: retention rule may have moved some of its samples to other rows.
SHARED: Final = """
SELECT r.* FROM shared_rows r SEMI JOIN (
    SELECT arg_max(block, (level, block)) AS block, arg_max(series_index, (level, block)) AS series_index, time_ns,
           profile_id
    FROM shared_rows JOIN senders USING (block, series_index)
    WHERE {range}
    GROUP BY tenant, fingerprint, time_ns, profile_id
) one USING (block, series_index, time_ns, profile_id)
WHERE {range}
"""

#: One row per stored series.
SENDERS: Final = """
CREATE VIEW senders AS
SELECT b.tenant, b.level, f.*, split_part(f.profile_type, ':', 2) AS type
FROM series_file f JOIN blocks b USING (block)
WHERE {chosen}
"""

#: One row per stored series and set of sample labels.
LABELLED_SERIES: Final = """
CREATE VIEW labelled_series AS
SELECT s.tenant, block, s.series_index, xor(s.fingerprint, coalesce(l.fingerprint, 0)) AS fingerprint, s.profile_type,
       s.service_name, map_from_entries(list_sort(list_concat(
           list_filter(map_entries(s.labels), lambda pair: pair.key <> '__retention_rule__'), map_entries(l.labels)
       ))) AS labels,
       s.groups AS rows, s.min_time_ns, s.max_time_ns, s.type, label_set_id,
       unhex(printf('%032x', coalesce(l.fingerprint, 0) % (1::UBIGINT << 48)))::BIT AS id_mask
FROM (
    SELECT * EXCLUDE (label_set_ids, label_set_rows), unnest(coalesce(label_set_ids, [0])) AS label_set_id,
           unnest(coalesce(label_set_rows, [rows])) AS groups
    FROM senders
) s LEFT JOIN label_sets l USING (block, label_set_id)
"""

#: One row per profile type and set of all labels, as if sample labels were stored as series. Each row has its own
#: times and its own ``series_index``, which does not depend on the archive's filter. ``{series}`` is
#: ``labelled_series``, or what deletions leave of it.
SERIES: Final = """
CREATE VIEW all_series AS
WITH indexes AS (
    SELECT *, (row_number() OVER (PARTITION BY block ORDER BY series_index, label_set_id) - 1)::UINTEGER AS own_index
    FROM (SELECT block, series_index, unnest(coalesce(label_set_ids, [0])) AS label_set_id FROM series_file)
),
times AS (
    SELECT block, series_index, label_set_id, min(time_ns) AS first_ns, max(time_ns) AS last_ns
    FROM (SELECT block, series_index, time_ns, unnest(label_set_ids) AS label_set_id FROM rows_with_label_sets)
    GROUP BY ALL
)
SELECT tenant, block, own_index AS series_index, fingerprint, profile_type, service_name, labels, rows,
       coalesce(first_ns, min_time_ns) AS min_time_ns, coalesce(last_ns, max_time_ns) AS max_time_ns, type
FROM {series} JOIN indexes USING (block, series_index, label_set_id)
     LEFT JOIN times USING (block, series_index, label_set_id)
"""

#: One row per gauge profile, with the duration for which its value applies, in nanoseconds. This reimplements
#: ``ingest.profiles.gauges`` in SQL, because archives are read without NumPy. A test compares the two.
#: Gauges have no label sets, so their rows need no splitting.
GAUGES: Final = """
CREATE VIEW gauges AS
WITH measured AS (
    SELECT tenant, service_name, profile_type, type, labels, time, time_ns, duration_ns, total_value, profile_id, block,
           stack_ids, "values"
    FROM whole_profiles
    WHERE regexp_full_match(replace(lower(type), '-', '_'),
        'heap_space|live|objects|space|thread|threadcreate|threads|(goroutine|heap_live|in_use|inuse|live_).*')
),
label_sets AS (
    SELECT tenant, service_name, profile_type, labels, list(DISTINCT time_ns) AS times,
           labels['__sample_labels__'] IS NULL AS is_unmarked,
           list_filter(map_entries(labels), lambda pair: NOT list_contains(
               string_split(concat('__sample_labels__,', labels['__sample_labels__']), ','), pair.key)) AS process
    FROM measured
    GROUP BY tenant, service_name, profile_type, labels
),
processes AS (
    SELECT own.tenant, own.labels,
           coalesce(arg_min(other.process, len(other.process)), any_value(own.process)) AS process
    FROM label_sets own LEFT JOIN label_sets other
        ON (own.tenant, own.service_name, own.profile_type) = (other.tenant, other.service_name, other.profile_type)
        AND CASE WHEN own.is_unmarked AND other.is_unmarked AND len(other.process) < len(own.process)
            THEN list_has_all(own.process, other.process) AND list_has_all(other.times, own.times) ELSE false END
    GROUP BY own.tenant, own.labels
),
distances AS (
    SELECT *, lead(time_ns) OVER (PARTITION BY tenant, process ORDER BY time_ns) - time_ns AS distance
    FROM (SELECT DISTINCT tenant, process, time_ns FROM measured JOIN processes USING (tenant, labels))
),
gaps AS (SELECT *, CASE WHEN distance <= 4500e9 THEN distance END AS gap FROM distances),
bridged AS (
    SELECT *, CASE WHEN gap > 120e9 AND gap > 4 * least(lag(gap) OVER own, lead(gap) OVER own) THEN NULL ELSE gap END
        AS bridge,
        greatest(lag(gap) OVER own, lead(gap) OVER own) AS longer
    FROM gaps WINDOW own AS (PARTITION BY tenant, process ORDER BY time_ns)
),
punctual AS (
    SELECT *, CASE WHEN gap > 20e9 AND gap > 1.5 * longer AND longer <= 120e9 THEN NULL ELSE bridge END AS regular
    FROM bridged
),
holds AS (
    SELECT tenant, process, time_ns, coalesce(bridge, lag(bridge) OVER own, 0) AS hold,
           CASE WHEN list_contains(list_transform(process, lambda pair: pair.key), '__session_id__') THEN hold
               ELSE coalesce(regular, lag(regular) OVER own, 0) END AS agent_hold
    FROM punctual WINDOW own AS (PARTITION BY tenant, process ORDER BY time_ns)
)
SELECT measured.*, CASE
    WHEN duration_ns BETWEEN 1e9 AND 120e9
        THEN CASE WHEN agent_hold < 0.8 * duration_ns THEN duration_ns ELSE agent_hold END
    WHEN hold = 0 THEN 60000000000
    ELSE hold
END AS hold_ns
FROM measured JOIN processes USING (tenant, labels) JOIN holds USING (tenant, process, time_ns)
"""

#: One row per stack of a profile. The files store a missing span or trace id as zeros, which become NULL.
SAMPLES: Final = """
CREATE VIEW all_samples AS
SELECT * REPLACE (nullif(span_id, 0) AS span_id, nullif(trace_id, repeat('\\x00', 16)::BLOB) AS trace_id)
FROM (
    SELECT tenant, service_name, profile_type, type, labels, time, time_ns, profile_id, block,
           unnest(stack_ids) AS stack_id, unnest("values") AS value,
           unnest(span_ids) AS span_id, unnest(trace_ids) AS trace_id
    FROM all_profiles
)
"""

#: One row per metric sample. ``{distinct}`` is DISTINCT for blocks that may have duplicates. Staleness markers (the NaN
#: 0x7ff0000000000002) are excluded.
METRICS: Final = """
SELECT {distinct} tenant, metric, labels, time, value
FROM (
    SELECT b.tenant, f.metric, f.labels, unnest(f.times)::TIMESTAMP AS time, unnest(f."values") AS value
    FROM {rows} f JOIN blocks b USING (block)
)
WHERE {range} AND CASE WHEN isnan(value) THEN value::BIT::UBIGINT <> 9218868437227405314 ELSE true END
"""

#: One row per native histogram, with its non-empty buckets. The key of a custom bucket (schema -53) is its upper bound.
#: The key of an exponential bucket is its index plus 2 ** 20, negated for negative buckets.
HISTOGRAMS: Final = """
SELECT tenant, metric, labels, time, count, sum, list_sort(list_filter(list_append(
    list_transform(keys, lambda key, i: {{
        'lower': CASE WHEN schema = -53 THEN CASE WHEN i = 1 THEN '-inf'::DOUBLE ELSE keys[i - 1] END
            ELSE sign(key) * 2 ** ((abs(key) - 2 ** 20 - (key > 0)::INTEGER) / 2 ** schema) END,
        'upper': CASE WHEN schema = -53 THEN key
            ELSE sign(key) * 2 ** ((abs(key) - 2 ** 20 - (key < 0)::INTEGER) / 2 ** schema) END,
        'count': counts[i]
    }}),
    {{'lower': -threshold, 'upper': threshold, 'count': zero}}
), lambda bucket: bucket.count <> 0)) AS buckets
FROM (
    SELECT {distinct} * FROM (
        SELECT b.tenant, f.metric, f.labels, unnest(f.times)::TIMESTAMP AS time, unnest(f.schemas) AS schema,
            unnest(f.zero_thresholds) AS threshold, unnest(f.zero_counts) AS zero, unnest(f.counts) AS count,
            unnest(f.sums) AS sum, unnest(f.bucket_keys) AS keys, unnest(f.bucket_counts) AS counts
        FROM {rows} f JOIN blocks b USING (block)
    )
    WHERE {range}
)
"""

#: The function names of each stack, from root to leaf. The files store stacks as a tree, so a stack is its parent's
#: frames plus its own. A location has one function per inlined call, innermost first. Unsymbolized code is named as in
#: ``ingest.profiles.stacks.frame_name_kernels``. The root, which empty stacks refer to, has no row in the files.
STACKS: Final = """
CREATE VIEW stacks AS
WITH RECURSIVE
lines AS (
    SELECT block, location_id, unnest(lines).function_id AS function_id, generate_subscripts(lines, 1) AS number
    FROM locations
),
named AS (
    SELECT block, location_id, list(name ORDER BY number DESC) AS names, bool_or(name <> '') AS has_name
    FROM lines JOIN functions USING (block, function_id)
    GROUP BY block, location_id
),
places AS (
    SELECT block, location_id, address, regexp_extract(filename, '[^/\\\\]*[/\\\\]?$') AS file,
           start BETWEEN 1::UBIGINT << 32 AND (1::UBIGINT << 63) - 1 AND address >= start
               AND ("limit" = 0 OR address < "limit") AS is_loaded_anywhere,
           CASE WHEN is_loaded_anywhere THEN (address - start + "offset"::HUGEINT) % (1::HUGEINT << 64) ELSE address END
               AS place
    FROM locations JOIN mappings USING (block, mapping_id)
),
frames AS (
    SELECT block, location_id, CASE
        WHEN has_name OR (names IS NOT NULL AND address = 0 AND file = '') THEN names
        WHEN address <> 0 THEN [concat(file, if(file = '', '0x', '+0x'), lower(to_hex(place::UBIGINT)))]
        WHEN file = '' THEN ['[unknown]']
        ELSE [if(starts_with(file, '['), file, concat('[', file, ']'))]
    END AS names
    FROM places LEFT JOIN named USING (block, location_id)
),
nodes AS MATERIALIZED (
    SELECT block, stack_id, parent_id, names FROM stack_nodes JOIN frames USING (block, location_id)
),
way AS (
    SELECT DISTINCT block, 0::UINTEGER AS stack_id, []::VARCHAR[] AS functions FROM senders
    UNION ALL
    SELECT n.block, n.stack_id, list_concat(w.functions, n.names)
    FROM way w JOIN nodes n ON n.block = w.block AND n.parent_id = w.stack_id
)
SELECT block, stack_id, functions FROM way
"""

#: The samples of CPU time that meet a condition, as a flame graph counts them. This reimplements
#: ``ingest.profiles.cpu_estimate``; a test compares the two. ``root`` is NULL for the stacks that are not scaled.
CPU_SAMPLES: Final = f"""
CREATE MACRO cpu_samples(condition) AS TABLE
WITH selected AS (
    SELECT *, CASE WHEN type = 'surplus' OR labels['process'] IS NOT NULL
        THEN nullif(coalesce(functions[1], ''), '[not sampled]') END AS root
    FROM (FROM all_samples WHERE profile_type IN ('{CPU_TIME}', '{CPU_SURPLUS}') AND condition)
         JOIN stacks USING (block, stack_id)
),
scale AS (
    SELECT coalesce(sum(value) FILTER (type = 'cpu'), 0)
           / nullif(sum(value) FILTER (root NOT IN ('[between samples]', '[surplus]')), 0) AS factor
    FROM selected WHERE root IS NOT NULL
)
SELECT tenant, service_name, labels, time, time_ns, functions,
       value * CASE WHEN root IS NULL OR factor IS NULL THEN 1 ELSE factor END AS value
FROM selected, scale
WHERE root IS NULL OR factor IS NULL OR root NOT IN ('[between samples]', '[surplus]')
"""
