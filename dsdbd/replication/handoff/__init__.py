"""Hinted handoff: a coordinator stores writes and deletes for owners that missed them, and delivers them later.

``service`` schedules delivery, ``queue`` is the durable queue for one owner, and ``coalesce`` merges small hints into
fewer requests. A hint is stored after every owner has responded or failed, so it does not delay the response to the
client. If no owner stored a write, no hint is stored, so that the error "nothing was stored" remains true. The
exception is consistency level ``any``, at which a hint counts as an acknowledgement. Hints may be delivered in any
order, because each row carries its version.

A crash immediately after the response to a client can lose a hint that is not yet stored; ``repair.coordinator_crash``
handles that case. Stored hints survive a crash. A hint that was delivered just before a crash may be delivered again,
which is harmless. If a hint cannot be stored, expires or is rejected, its shard is recorded, and ``repair.lost_hints``
triggers a repair of the owner.
"""
