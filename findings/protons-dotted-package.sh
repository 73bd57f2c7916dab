#!/usr/bin/env bash
# protons 9.0.2: the generator refuses a valid file whose package has a dot in its name, as buf's style guide asks.
#
# Guess:     protons ignores `package`, or makes a namespace of it.
# Behaviour: with `package a;` it makes a namespace, and also an empty interface `a`, as if the package were a message.
#            With `package a.v1;` it throws a TypeError that names neither the file nor the package, and writes nothing.
# Seen:      a: export interface a {}; a.v1: TypeError: Cannot convert undefined or null to object
# For us:    the files of the peer protocols have no package, so protos/buf.yaml exempts them from two rules.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --ignore-scripts --no-audit --no-fund protons@9.0.2

seen=$(node --input-type=module -e '
  import { readFileSync, writeFileSync } from "node:fs"
  import { generate } from "protons"
  const seen = []
  for (const name of ["a", "a.v1"]) {
    writeFileSync("a.proto", `syntax = "proto3"; package ${name}; message A { uint32 n = 1; }`)
    const firstType = () => /^export interface.*/m.exec(readFileSync("a.ts", "utf8"))[0]
    seen.push(`${name}: ${await generate("a.proto", {}).then(firstType, String)}`)
  }
  console.log(seen.join("; "))')
echo "$seen"
[ "$seen" = 'a: export interface a {}; a.v1: TypeError: Cannot convert undefined or null to object' ]
