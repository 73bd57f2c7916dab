#!/usr/bin/env bash
# protons-runtime 7.1.2: some negative values of int64 and sfixed64 come back as other numbers, without an error.
#
# Guess:     every value of a signed 64-bit field survives encoding and decoding.
# Behaviour: a bigint at or below -2^53 whose lower 32 bits are zero is written 2^32 too small. protobufjs reads the
#            same wrong value from these bytes, so the writer is at fault. With `jstype = JS_NUMBER`, an int64 of -1000
#            is written as one byte, and comes back as 24.
# Seen:      sfixed64 -9007199254740992: -9007203549708288, protobufjs -9007203549708288; int64Number -1000: 24
# For us:    times of files before 1970 are such values. src/metadata/state-machine/state-codec.ts writes them as unsigned.
#
# Needs npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --ignore-scripts --no-audit --no-fund protons-runtime@7.1.2 protobufjs@7.6.6

seen=$(node --input-type=module -e '
  import { reader, writer } from "protons-runtime"
  import protobuf from "protobufjs"
  const value = -(2n ** 53n), bytes = writer().sfixed64(value).finish()
  const small = reader(writer().int64Number(-1000).finish()).int64Number()
  console.log(`sfixed64 ${value}: ${reader(bytes).sfixed64()}, protobufjs ${protobuf.Reader.create(bytes).sfixed64()}; int64Number -1000: ${small}`)')
echo "$seen"
[ "$seen" = 'sfixed64 -9007199254740992: -9007203549708288, protobufjs -9007203549708288; int64Number -1000: 24' ]
