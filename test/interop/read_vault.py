"""Restores one file from the newest snapshot of a vault, written from docs/internals/formats.md alone.

    read_vault.py VAULT_FOLDER /path/in/cluster < words > file

Needs Debian's age, python3-brotli, python3-cryptography and python3-mnemonic. It reads a pack from its head if the end is
damaged, and stops at any other damage that it meets.
"""
import collections, functools, hashlib, hmac, io, json, pathlib, subprocess, sys
import brotli
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from mnemonic import Mnemonic

FORMAT, PART, TAG, TRAILER, HEADER = 6, 65536, 16, 40, 44

class Reader(io.BytesIO):
    def number(self, size): return int.from_bytes(self.read(size), "big")
    def has_more(self): return self.tell() < len(self.getvalue())
    def varint(self):
        byte = self.number(1)
        return byte if byte < 128 else byte - 128 + (self.varint() << 7)

def age_identity(secret):
    """Bech32, BIP-173."""
    prefix, check = b"age-secret-key-", 1
    groups = lambda number, count: [number >> 5 * i & 31 for i in reversed(range(count))]
    data = groups(int.from_bytes(secret, "big") << 4, 52)
    for value in [c >> 5 for c in prefix] + [0] + [c & 31 for c in prefix] + data + [0] * 6:
        top, check = check >> 25, (check & 0x1FFFFFF) << 5 ^ value
        for i, term in enumerate([0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3]):
            if top >> i & 1: check ^= term
    return (prefix + b"1" + bytes(b"qpzry9x8gf2tvdw0s3jn54khce6mua7l"[i] for i in data + groups(check ^ 1, 6))).upper()

class Pack:
    def __init__(self, path, kind):
        self.path, self.kind, self.is_damaged = path, kind, False
        try:
            parts = path.stat().st_size // (PART + TAG)
            self.unlock(self.stored(parts), parts)
            end = parts * PART - 4
            size = Reader(self.plain(end, 4)).number(4)
            self.table = self.plain(end - size, size)
        except (AssertionError, InvalidTag, KeyError):
            self.is_damaged, header = True, Reader(self.stored(0))
            self.unlock(header.read(TRAILER), header.number(4))
            head = Reader(self.plain(HEADER, 36))
            self.table = self.plain(HEADER + 36, head.number(4))
            tag = hmac.digest(HKDF(SHA256(), 32, None, b"dps-node/vault/tables").derive(self.secret), self.table, "sha256")
            assert head.read()[TAG:] == tag[:TAG], f"{path} has no intact table"

    def unlock(self, trailer, parts):
        assert len(trailer) == TRAILER and trailer[:4] == b"dpv1", f"{self.path} is no pack"
        self.secret = keys[trailer[4:8]]
        self.parts, self.key = parts, HKDF(SHA256(), 32, trailer[8:], b"dps-node/vault/" + self.kind).derive(keys[trailer[4:8]])

    def part(self, n):
        nonce = (self.parts << 32 | n).to_bytes(12, "big")
        if not self.is_damaged: return AESGCM(self.key).decrypt(nonce, self.stored(n), None)
        return Cipher(algorithms.AES(self.key), modes.GCM(nonce)).decryptor().update(self.stored(n)[:PART])

    def stored(self, part):
        with self.path.open("rb") as file:
            file.seek(part * (PART + TAG))
            return file.read(PART + TAG)

    def plain(self, start, size):
        parts = range(start // PART, (start + size - 1) // PART + 1)
        return b"".join(map(self.part, parts))[start % PART:][:size]

    @functools.lru_cache(8)
    def frame(self, start, size, is_compressed):
        return (brotli.decompress if is_compressed else bytes)(self.plain(start, size))

    def blobs(self):
        """Yields the name and the place of each blob."""
        table, start = Reader(self.table[1:]), 0
        while table.has_more():
            is_compressed, stored, offset = table.number(1), table.number(4), 0
            for _ in range(table.number(4)):
                name, length = table.read(32), table.number(4)
                yield name, (self, (start, stored, is_compressed), slice(offset, offset + length))
                offset += length
            start += stored

def blob(name):
    pack, frame, span = places[name]
    data = pack.frame(*frame)[span]
    assert hashlib.sha256(data).digest() == name, f"{pack.path} is damaged"
    return data

def look_up(page_name, wanted):
    page = Reader(blob(page_name))
    level, rows, prefix = page.number(1), page.number(2), page.read(page.number(2))
    for _ in range(rows):
        key, value = prefix + page.read(page.number(2)), page.read(page.number(2))
        if level > 0 and key >= wanted: return look_up(value, wanted)
        if key == wanted: return value
    sys.exit("no such file")

def cid_of(root, path):
    kind, fields = 3, protobuf(b"")
    for name in path.strip("/").split("/"):
        if kind != 3: sys.exit("no such file")
        [directory] = fields[1] or [0]
        [(kind, [entry])] = protobuf(look_up(root, b"e/" + directory.to_bytes(8, "big") + b"/" + name.encode())).items()
        fields = protobuf(entry)
    if kind != 1: sys.exit("not a file")
    return fields[1][0]

def protobuf(data):
    message, fields = Reader(data), collections.defaultdict(list)
    while message.has_more():
        tag = message.varint()
        value = message.read(8) if tag & 7 == 1 else message.varint()
        fields[tag >> 3].append(message.read(value) if tag & 7 == 2 else value)
    return fields

def write_content(cid):
    if cid[1] == 0x55: return sys.stdout.buffer.write(blob(cid[4:]))
    [(kind, [node])] = protobuf(blob(cid[4:])).items()
    for child in protobuf(node)[{1: 6, 3: 2}[kind]]: write_content(child)  # `cids` of a file or a composed file

def rank_and_root(snapshot):
    block = dict(line.split(" ", 1) for line in snapshot["blocks"][-1].split("\n\n")[0].split("\n"))
    return snapshot["sequence"], int(block["height"]), bytes.fromhex(block["root"])

if len(sys.argv) != 3: sys.exit(__doc__)
objects = lambda folder: pathlib.Path(sys.argv[1]).glob(folder + "/" + "[0-9a-f]" * 64)
identity = age_identity(Mnemonic("english").to_entropy(sys.stdin.read().split()))
stamped = [subprocess.check_output(["age", "--decrypt", "--identity", "-", path], input=identity) for path in objects("keys")]
secrets = [key[:32] for key in stamped if key[32:] and json.loads(key[32:])["format"] == FORMAT]
if len(secrets) < len(stamped): sys.exit(f"the vault has another format than {FORMAT}")
keys = {HKDF(SHA256(), 4, None, b"dps-node/history/id").derive(secret): secret for secret in secrets}
snapshots = dict(item for path in objects("snapshots") for item in Pack(path, b"snapshots").blobs())
places = dict(item for path in objects("packs/??") for item in Pack(path, b"packs").blobs()) | snapshots
*_, root = max(rank_and_root(json.loads(blob(name))) for name in snapshots)
write_content(cid_of(root, sys.argv[2]))
