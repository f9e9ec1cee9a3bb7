"""The application of python_long_test.go, with Quix Streams. It keeps its state in the current folder."""
import os

from quixstreams import Application


def count(command, state):
    if command == "forget":
        state.delete("count")
    else:
        state.set("count", state.get("count", 0) + 1)
    return state.get("count", 0)


app = Application(broker_address=os.environ["BROKERS"], consumer_group="quix", auto_offset_reset="earliest")
commands = app.dataframe(app.topic("commands", value_deserializer="str"))
commands.apply(count, stateful=True).to_topic(app.topic("counts"))
app.run()
