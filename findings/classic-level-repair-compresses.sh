#!/usr/bin/env bash
# classic-level 3.0.0 (LevelDB 1.20): a repair writes compressed tables, also in a database that never used compression.
#
# Guess:     a repair keeps the format of the blocks, or takes the options that opening takes.
# Behaviour: `repair` takes no options. It turns the log file into a table with LevelDB's default, Snappy.
# Seen:      opened: plain; repaired: compressed
# For us:    closed volumes are read from their tables, without LevelDB. A block that is compressed is left to LevelDB.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --no-audit --no-fund classic-level@3.0.0

seen=$(node --input-type=module -e '
  import { readdirSync, readFileSync } from "node:fs"
  import { ClassicLevel } from "classic-level"
  const value = "the same words again ".repeat(200)
  const seen = []
  for (const name of ["opened", "repaired"]) {
    const db = new ClassicLevel(name, { compression: false })
    await db.put("key", value)
    await db.close()
    if (name === "repaired") await ClassicLevel.repair(name)
    await db.open()
    if ((await db.get("key")) !== value) throw new Error("the value is lost")
    await db.close()
    const table = readdirSync(name).find((each) => each.endsWith(".ldb"))
    seen.push(`${name}: ${readFileSync(`${name}/${table}`).includes(value) ? "plain" : "compressed"}`)
  }
  console.log(seen.join("; "))')
echo "$seen"
[ "$seen" = 'opened: plain; repaired: compressed' ]
