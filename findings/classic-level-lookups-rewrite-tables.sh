#!/usr/bin/env bash
# classic-level 3.0.0 (LevelDB 1.20): with hashes as keys, lookups after a small change rewrite the whole database.
#
# Guess:     LevelDB writes some tens of bytes for each byte that is put, and lookups write nothing.
# Behaviour: each table counts the lookups that pass it on their way to a deeper one, also if its Bloom filter answers them.
#            After 100, a small table is merged with all that its keys span, and a few hashes span everything. Each flush
#            of the write buffer makes such a table, and so does opening. No option turns this off (google/leveldb, issue 229).
# Seen:      200 keys were added to 500000; after lookups, tables that are left: 0
# For us:    the chunk index was flushed every 8,192 chunks, and LevelDB wrote 9.8 GB for an index of 0.1 GB.
#            See docs/internals/store.md#flushing-databases-with-hashed-keys.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

seen=$(node --input-type=module -e '
  import { randomBytes } from "node:crypto"
  import { readdirSync } from "node:fs"
  import { setTimeout as sleep } from "node:timers/promises"
  import { ClassicLevel } from "classic-level"
  const db = new ClassicLevel("db", { keyEncoding: "buffer" })
  const tables = () => readdirSync("db").filter((name) => name.endsWith(".ldb"))
  async function add(count) {
    const [batch, bytes] = [db.batch(), randomBytes(32 * count)]
    for (let at = 0; at < bytes.length; at += 32) batch.put(bytes.subarray(at, at + 32), "location")
    await batch.write()
  }
  await db.open()
  for (let round = 0; round < 10; round++) await add(50000)
  await db.compactRange(Buffer.alloc(0), Buffer.alloc(33, 255))
  const before = tables()
  await add(200)
  await db.close()
  await db.open()
  const left = () => tables().filter((name) => before.includes(name)).length
  if (left() < 5) throw new Error("the tables were rewritten before the lookups")
  for (let round = 0; round < 300 && left() > 0; round++) {
    await db.getMany(Array.from({ length: 50 }, () => randomBytes(32)))
    await sleep(100)
  }
  console.log(`200 keys were added to 500000; after lookups, tables that are left: ${left()}`)')
echo "$seen"
[ "$seen" = '200 keys were added to 500000; after lookups, tables that are left: 0' ]
