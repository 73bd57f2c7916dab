#!/usr/bin/env bash
# classic-level 3.0.0 (LevelDB 1.20): a listing with a limit leaves out a table that can't be opened, and reports no error.
#
# Guess:     a listing either has all keys of its range, or fails.
# Behaviour: LevelDB's iterator skips such a table and notes the error. The binding asks for it only when the iterator has
#            run out. A listing that reaches its limit first succeeds, with a hole. So does each page of a paged listing.
# Seen:      with a limit: a,c; without: LEVEL_IO_ERROR
# For us:    a reclaim deletes the records that it has not listed as live, and a collection those whose roots were not listed
#            for counting. So src/leveldb/whole-page.ts lists each full page again, without a limit.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

seen=$(node --input-type=module -e '
  import { readdirSync, renameSync } from "node:fs"
  import { ClassicLevel } from "classic-level"
  const db = new ClassicLevel("db")
  for (const key of ["a", "b", "c"]) {
    await db.put(key, "value")
    await db.compactRange("z", "z")
  }
  await db.close()
  await db.open()
  // As on a share that is away for a moment.
  renameSync(`db/${readdirSync("db").filter((name) => name.endsWith(".ldb")).sort()[1]}`, "aside")
  const list = (options) => db.keys(options).all().catch((error) => error.code)
  console.log(`with a limit: ${await list({ limit: 2 })}; without: ${await list({})}`)')
echo "$seen"
[ "$seen" = 'with a limit: a,c; without: LEVEL_IO_ERROR' ]
