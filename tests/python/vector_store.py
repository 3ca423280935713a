"""LangChain's unmodified Cassandra vector store, with made-up vectors.

usage: vector_store.py NODE KEYSPACE

Prints the texts that each search has found.
"""

import json
import math
import sys

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from langchain_community.vectorstores import Cassandra
from langchain_core.embeddings import Embeddings
from timeouts import TIMEOUTS


class Angles(Embeddings):
    """Embeds a text that ends in a number as a direction."""

    def embed_query(self, text: str) -> list[float]:
        # LangChain finds the dimensions by embedding a sentence of its own.
        angle = float(text.split()[-1]) / 20 if text[-1].isdigit() else 0.0
        return [math.cos(angle), math.sin(angle), 0.0]

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [self.embed_query(text) for text in texts]


def main(node: str, keyspace: str) -> None:
    # At the driver's default level, a search may miss the write just before it.
    profile = ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM, request_timeout=30)
    profiles = {EXEC_PROFILE_DEFAULT: profile}
    cluster = Cluster([node], execution_profiles=profiles, **TIMEOUTS)
    try:
        session = cluster.connect()
        store = Cassandra(Angles(), session=session, keyspace=keyspace, table_name="texts")

        def search(**options: object) -> list[str]:
            return [it.page_content for it in store.similarity_search("10.25", k=3, **options)]

        texts = [str(number) for number in range(40)]
        parities = [{"parity": "odd" if number % 2 else "even"} for number in range(40)]
        store.add_texts(texts, metadatas=parities, ids=texts)
        found = {"nearest": search(), "filtered": search(filter={"parity": "odd"})}
        store.add_texts(["changed 10"], ids=["10"])
        store.delete(["11"])
        found["after_changes"] = search()
        store.clear()
        found["after_clear"] = search()
    finally:
        cluster.shutdown()
    print(json.dumps(found))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
