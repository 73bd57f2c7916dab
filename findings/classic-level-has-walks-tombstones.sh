#!/usr/bin/env bash
# classic-level 3.0.0: has() and hasMany() walk over all deleted rows that follow the key. get() doesn't.
#
# Guess:     has() is get() without the copy of the value, so it is never slower.
# Behaviour: has() seeks with an iterator, which looks for the next live row and has no upper bound. In a queue that was
#            just emptied, each key costs time in proportion to the deleted rows, until a compaction drops them.
# Seen:      after 100000 deletions, hasMany takes over 100 times as long as getMany: true
# For us:    after a large deletion, counting new chunks took 10 ms for each. src/leveldb/reopening.ts answers with getMany.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

seen=$(node --input-type=module -e '
  import { randomUUID } from "node:crypto"
  import { ClassicLevel } from "classic-level"
  const db = new ClassicLevel("db")
  const keys = Array.from({ length: 100000 }, () => randomUUID())
  await db.batch(keys.map((key) => ({ type: "put", key, value: "queued" })))
  await db.batch(keys.map((key) => ({ type: "del", key })))
  async function fastestMs(method) {
    const times = []
    for (let round = 0; round < 3; round++) {
      const startedMs = performance.now()
      await db[method](keys.slice(0, 50))
      times.push(performance.now() - startedMs)
    }
    return Math.min(...times)
  }
  const ratio = (await fastestMs("hasMany")) / (await fastestMs("getMany"))
  console.log(`after 100000 deletions, hasMany takes over 100 times as long as getMany: ${ratio > 100}`)')
echo "$seen"
[ "$seen" = 'after 100000 deletions, hasMany takes over 100 times as long as getMany: true' ]
