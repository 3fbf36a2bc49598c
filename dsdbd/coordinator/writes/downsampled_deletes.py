"""Deletes in time ranges that are being downsampled."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.errors import OutcomeUnknown, RequestError, Unavailable
from dsdbd.meta.commands import FreeDropped
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import attempts

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator

    from dsdbd.meta.metadata import Metadata


@contextlib.contextmanager
def after_deleting() -> Iterator[None]:
    """Turn Unavailable, which promises that nothing has changed, into OutcomeUnknown in the later steps of a delete."""
    try:
        yield
    except Unavailable as error:
        reason = error.message.removeprefix("nothing was deleted: ")
        raise OutcomeUnknown(
            f"points were deleted, but the statement did not finish: {reason}; it is safe to repeat the statement"
        ) from error


async def delete_despite_downsampling(metadata: Metadata, delete: Callable[[], Awaitable[Collection[int]]]) -> None:
    """Run a delete, and make sure that summaries that were computed before it do not bring the points back.

    ``delete`` returns the IDs of the shards that it has changed, and leaves this node's metadata up to date.
    """
    shards = await delete()
    outdated = [one.id for one in attempts(metadata.state) if any(shard.id in shards for shard in one.source.shards)]
    if outdated:
        with after_deleting():
            await metadata.propose(FreeDropped(tuple(outdated)))
    groups = {place.group.id for place in lookups.stored_shards(metadata.state) if place.shard.id in shards}
    missed = (one for one in lookups.all_shards(metadata.state) if one.shard.id not in shards)
    if any(place.group.source_id in groups for place in missed):
        # Any later attempt starts from the remaining points, so one repetition is enough.
        try:
            with after_deleting():
                await delete()
        except RequestError as error:
            raise RequestError(
                f"the delete may be incomplete, because a shard group was downsampled while it ran: {error.message}"
            ) from error
