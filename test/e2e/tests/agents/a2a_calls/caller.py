"""Sends each text of its input to an A2A agent, and answers questions. caller.ts does the same."""

import os

import prism


@prism.agent
def caller(url: str, texts: list[str], timeout: str = "5m", ca: str = "") -> str:
    peer = prism.A2AAgent(url, token=os.environ.get("PEER_TOKEN"), ca=ca or None, poll="1s")
    outcomes = []
    for text in texts:
        try:
            reply = peer.send(text, timeout=timeout)
            while reply.needs_input:
                outcomes.append(reply.text)
                reply = peer.send("approve", task=reply.task)
            outcomes.append(reply.text)
        except prism.A2AError as error:
            print(error)
            outcomes.append(error.code)
    return "; ".join(outcomes)


caller.run()
