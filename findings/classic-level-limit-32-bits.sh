#!/usr/bin/env bash
# classic-level 3.0.0: only the low 32 bits of a limit count.
#
# Guess:     a limit above the number of keys changes nothing. The docs give no largest limit.
# Behaviour: the binding reads it as a 32-bit integer. With 2 ** 32, a listing is empty and clear() deletes nothing; with
#            2 ** 32 + 1, both stop after one key. No error is reported.
# Seen:      limit 2^31: a,b,c; 2^32: none; 2^32+1: a; left after clear: a,b,c
# For us:    src/metadata/state-machine/level-cursor.ts uses it to let the native iterator run out at the end of a page, so that it
#            reports its errors. Without the quirk, each full page is read twice.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

seen=$(node --input-type=module -e '
  import { ClassicLevel } from "classic-level"
  const db = new ClassicLevel("db")
  for (const key of ["a", "b", "c"]) await db.put(key, "value")
  const list = async (limit) => (await db.keys({ limit }).all()).join() || "none"
  const lists = `limit 2^31: ${await list(2 ** 31)}; 2^32: ${await list(2 ** 32)}; 2^32+1: ${await list(2 ** 32 + 1)}`
  await db.clear({ limit: 2 ** 32 })
  console.log(`${lists}; left after clear: ${await list(Infinity)}`)')
echo "$seen"
[ "$seen" = 'limit 2^31: a,b,c; 2^32: none; 2^32+1: a; left after clear: a,b,c' ]
