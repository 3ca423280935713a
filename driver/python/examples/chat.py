"""A chat whose likes are never lost, even if they are concurrent or a node fails.

Start the playground, Compose or the test container, and then:

    pip install ./driver/python fastapi uvicorn
    cd driver/python/examples
    uvicorn chat:app

Try it at http://127.0.0.1:8000/docs. CHAT_HOSTS names other nodes, as in "db1,db2:9142". The chat
has no login: a real one takes the user from its session.
"""

import logging
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Annotated
from uuid import UUID, uuid4

from annotated_types import Interval
from fastapi import Body, Depends, FastAPI, HTTPException, Path, Query, Request
from fastapi.responses import JSONResponse
from pydantic import AwareDatetime

import starling

# A merge table keeps concurrent additions to a set. With `sloppy_quorum`, the package repeats a
# write whose node has failed.
TABLE = """CREATE TABLE IF NOT EXISTS chat.messages (room text, at timestamp, id uuid, text text,
    likes set<text>, PRIMARY KEY (room, at, id)) WITH conflict = 'merge' AND sloppy_quorum = true"""
MESSAGE = "/rooms/{room}/messages/{at}/{id}"


@dataclass
class Message:
    room: str
    at: datetime
    id: UUID
    text: str
    likes: set[str] = field(default_factory=set[str])


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    hosts = os.environ.get("CHAT_HOSTS", "127.0.0.1").split(",")
    async with await starling.aio.connect(*hosts, retry_for=15) as db:
        replicas = min(len(await db.execute("SELECT peer FROM system.peers")) + 1, 3)
        replication = {"class": "SimpleStrategy", "replication_factor": replicas}
        await db.execute(f"CREATE KEYSPACE IF NOT EXISTS chat WITH replication = {replication}")
        await db.execute(TABLE)
        messages = await db.table("chat.messages", Message)
        # A like that has raced a delete leaves a row without text, which the history omits.
        app.state.messages = messages.using(skip_invalid=True)
        yield


app = FastAPI(lifespan=lifespan)

Name = Annotated[str, Path(max_length=100)]
FIRST = datetime(2000, 1, 1, tzinfo=timezone.utc)
LAST = datetime(3000, 1, 1, tzinfo=timezone.utc)
Time = Annotated[AwareDatetime, Interval(gt=FIRST, lt=LAST)]


async def table() -> starling.aio.TypedTable[Message]:
    messages: starling.aio.TypedTable[Message] = app.state.messages
    return messages


async def message_key(room: Name, at: Time, id: UUID) -> tuple[str, datetime, UUID]:
    return room, at, id


Messages = Annotated[starling.aio.TypedTable[Message], Depends(table)]
Key = Annotated[tuple[str, datetime, UUID], Depends(message_key)]


@app.post("/rooms/{room}/messages", status_code=201)
async def send(
    messages: Messages, room: Name, text: Annotated[str, Body(embed=True, max_length=4000)]
) -> Message:
    return await messages.put(Message(room, datetime.now(timezone.utc), uuid4(), text))


@app.get("/rooms/{room}/messages")
async def history(
    messages: Messages,
    room: Name,
    at: Time | None = None,
    id: UUID | None = None,
    limit: Annotated[int, Query(ge=1, le=200)] = 50,
) -> list[Message]:
    """Returns the newest messages. The `at` and `id` of the last one select the next page."""
    before = (at, id) if at and id else at
    return [it async for it in messages.range(room, before=before, descending=True, limit=limit)]


@app.delete(MESSAGE, status_code=204)
async def delete(messages: Messages, key: Key) -> None:
    await messages.delete(key)


@app.put(MESSAGE + "/likes/{who}")
async def like(messages: Messages, key: Key, who: Name) -> Message:
    return await change(messages, key, lambda message: message.likes.add(who))


@app.delete(MESSAGE + "/likes/{who}")
async def unlike(messages: Messages, key: Key, who: Name) -> Message:
    return await change(messages, key, lambda message: message.likes.discard(who))


async def change(messages: Messages, key: Key, edit: Callable[[Message], None]) -> Message:
    try:
        message = await messages.change(key, edit, create=False)
    except starling.InvalidRow:
        message = None
    if message is None:
        raise HTTPException(404, "There is no such message.")
    return message


@app.exception_handler(starling.Unavailable)
@app.exception_handler(starling.OutcomeUnknown)
async def unavailable(_: Request, error: Exception) -> JSONResponse:
    logging.getLogger("chat").error("%r", error)
    return JSONResponse({"detail": "That may not have worked. Please try again."}, 503)
