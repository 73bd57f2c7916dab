#!/usr/bin/env bash
# classic-level 3.0.0: each failed attempt to open a locked database keeps about 5 kB for good.
#
# Guess:     an open that fails with LEVEL_LOCKED leaves nothing behind, so a process can poll for the lock.
# Behaviour: the binding creates its handle and block cache before it opens the database, and releases them only when an open
#            database is closed. Neither close() nor garbage collection frees them after a failure.
# Seen:      about 5 kB per attempt, outside the JavaScript heap.
# For us:    a `sync run` that waited for the background sync tried 20 times a second, and grew by 13 MB in three minutes.
#            src/sync/adapters/database.ts now backs off to one attempt a second.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

bytes=$(node --expose-gc --max-semi-space-size=1 --input-type=module -e '
  import { ClassicLevel } from "classic-level"
  const holder = new ClassicLevel("db")
  await holder.open()
  const sizeAfter = async (attempts) => {
    for (let i = 0; i < attempts; i++) {
      const db = new ClassicLevel("db")
      await db.open().catch(() => db.close())
    }
    gc()
    return process.memoryUsage.rss()
  }
  const before = await sizeAfter(1000)
  console.log(Math.round(((await sizeAfter(3000)) - before) / 3000))
  await holder.close()')
echo "$bytes bytes per attempt"
[ "$bytes" -gt 3000 ]
