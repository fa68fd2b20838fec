"""Takes an order, as `item=tea`, and lists the newest."""

from urllib.parse import parse_qs

from serving import call, serve


def answer(form: bytes | None) -> str:
    if form is None:
        return call("db")
    (item,) = parse_qs(form.decode()).get("item", [])
    return call("db", item.encode())


serve(answer)
