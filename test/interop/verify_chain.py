"""Verifies a chain, written from docs/internals/formats.md alone. Standard library only.

Reads an exported history from stdin. Prints "ok", or the height of the first bad block and what is wrong with it.
"""
import base64, hashlib, json, sys

sha256 = lambda data: hashlib.sha256(data).digest()

# Ed25519, RFC 8032.
P, L = 2**255 - 19, 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P

def add(a, b):
    (x1, y1), (x2, y2) = a, b
    t = D * x1 * x2 * y1 * y2
    return ((x1 * y2 + x2 * y1) * pow(1 + t, -1, P) % P, (y1 * y2 + x1 * x2) * pow(1 - t, -1, P) % P)

def times(n, point):
    result = (0, 1)
    while n:
        if n & 1: result = add(result, point)
        point, n = add(point, point), n >> 1
    return result

def point(data):
    y = int.from_bytes(data, "little")
    sign, y = y >> 255, y & (1 << 255) - 1
    xx = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    x = pow(xx, (P + 3) // 8, P)
    if (x * x - xx) % P: x = x * pow(2, (P - 1) // 4, P) % P
    assert (x * x - xx) % P == 0 and y < P, "not a point"
    return (P - x if x & 1 != sign else x, y)

BASE = point((4 * pow(5, -1, P) % P).to_bytes(32, "little"))

def signed(key, text, signature):
    r, s = signature[:32], int.from_bytes(signature[32:], "little")
    h = int.from_bytes(hashlib.sha512(r + key + text).digest(), "little") % L
    return s < L and times(s, BASE) == add(point(r), times(h, point(key)))

def key_of(peer):
    number = 0
    for digit in peer: number = number * 58 + "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz".index(digit)
    data = number.to_bytes(38, "big")
    assert data[:6].hex() == "002408011220", "not an Ed25519 peer id"
    return data[6:]

def check_page(pages, name, level=None):
    assert name in pages, f"page {name} is missing"
    page = pages[name]
    assert level in (None, page[0]), f"page {name} is on the wrong level"
    at = 5 + int.from_bytes(page[3:5], "big")
    for _ in range(int.from_bytes(page[1:3], "big")):
        at += 2 + int.from_bytes(page[at:at + 2], "big")
        value, at = page[at + 2:at + 2 + int.from_bytes(page[at:at + 2], "big")], at + 2 + int.from_bytes(page[at:at + 2], "big")
        if page[0] > 0: check_page(pages, value.hex(), page[0] - 1)

def check(note, has_state, previous, height, pages):
    text, signatures = note.rsplit("\n\n", 1)
    text += "\n"
    lines = [line.split(" ", 1) for line in text.splitlines()[1:]]
    block, voters = dict(lines), [value for name, value in lines if name == "voter"]
    assert text.startswith("dps-node block 1\n") and block["height"] == str(height), "wrong height"
    assert block["previous"] == previous, "names another block before it"
    signers = set()
    for line in signatures.splitlines():
        dash, peer, data = line.split(" ")
        data = base64.b64decode(data, validate=True)
        assert peer in voters, "signed by a stranger"
        assert data[:4] == sha256(peer.encode() + b"\n\x01" + key_of(peer))[:4], "wrong key id"
        assert signed(key_of(peer), text.encode(), data[4:]), "wrong signature"
        signers.add(peer)
    assert len(signers) > len(voters) / 2, "too few signatures"
    if has_state: check_page(pages, block["root"])
    return sha256(text.encode()).hex()

items, previous = [json.loads(line) for line in sys.stdin], "0" * 64
blocks = [item for item in items if "block" in item]
pages = {sha256(page).hex(): page for page in (base64.b64decode(item["page"]) for item in items if "page" in item)}
assert items[0]["format"] == "dps-history 6" and items[0].get("level", 1) <= 5 and items[-1]["end"]["blocks"] == len(blocks), "not complete"
for height, item in enumerate(blocks, 1):
    try: previous = check(item["block"], item["hasState"], previous, height, pages)
    except Exception as error: sys.exit(print(f"{height}: {error}"))
print("ok")
