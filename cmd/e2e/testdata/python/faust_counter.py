"""The application of python_long_test.go, with Faust. It keeps its table in memory."""
import os

import faust

brokers = ["kafka://" + address for address in os.environ["BROKERS"].split(",")]
app = faust.App("faust", broker=brokers, topic_partitions=2)
table = app.Table("counts", default=int, key_type=str)
counts = app.topic("counts", key_serializer="raw")


@app.agent(app.topic("commands", key_type=str, value_type=str, key_serializer="raw", value_serializer="raw"))
async def count(commands):
    async for key, command in commands.items():
        if command == "forget":
            del table[key]
        else:
            table[key] += 1
        await counts.send(key=key, value=table[key])


app.main()
