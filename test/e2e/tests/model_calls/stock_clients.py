"""Calls every metered endpoint with the providers' own clients, which get no settings."""

import anthropic
import openai
from google import genai

MESSAGES = [{"role": "user", "content": "hi"}]

client = openai.OpenAI()
assert client.models.list().data == []
assert client.chat.completions.create(model="gpt-4o", messages=MESSAGES).choices[0].message.content == "hello"
# This fails on a usage chunk that the program did not ask for, which has no choices.
chunks = client.chat.completions.create(model="gpt-4o", messages=MESSAGES, stream=True)
assert [chunk.choices[0].delta.content for chunk in chunks] == ["hello", None]
assert client.responses.create(model="gpt-5", input="hi").output_text == "hello"
assert list(client.responses.create(model="gpt-5", input="hi", stream=True))[-1].response.output_text == "hello"
assert client.embeddings.create(model="text-embedding-3-small", input="hi").data[0].embedding[0] == 0.5

client = anthropic.Anthropic()
arguments = {"model": "claude-haiku-4-5", "max_tokens": 50, "messages": MESSAGES}
assert client.messages.create(**arguments).content[0].text == "hello"
with client.messages.stream(**arguments) as stream:
    assert stream.get_final_text() == "hello"

client = genai.Client()
arguments = {"model": "gemini-2.5-flash", "contents": "hi"}
assert client.models.generate_content(**arguments).text == "hello"
assert [chunk.text for chunk in client.models.generate_content_stream(**arguments)] == ["hel", "lo"]
