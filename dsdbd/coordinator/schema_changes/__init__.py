"""ALTER MEASUREMENT: writes changed copies of the stored rows, then deletes the originals.

The copies and the tombstones use one write version, which is chosen in advance. A tombstone therefore deletes the
originals, but neither the copies nor the points that clients write during the change. Both steps are idempotent.

1. ``service`` records the statement in the metadata, which blocks queries, deletes and changes of the measurement.
2. ``fence`` chooses the version, and waits until every older write and delete has reached a shard owner.
3. ``rewriter`` checks the stored rows (``stored_rows``, ``merges``). Up to here, a failure cancels the change.
4. ``service`` adds the version to the record. From here on, the change is never undone, and any node can complete it.
5. ``rewriter`` copies and deletes one shard group at a time. ``edits`` defines what each statement does to a row.
6. ``service`` removes the record.
"""
