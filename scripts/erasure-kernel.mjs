/**
 * Builds the WebAssembly of the Reed-Solomon kernel into `src/content/erasure/kernel-wasm.ts`.
 *
 *   node scripts/erasure-kernel.mjs           writes the file
 *   node scripts/erasure-kernel.mjs --check   exits 1 if the file is not what this script writes
 *   node scripts/erasure-kernel.mjs --print   prints the WebAssembly text
 *
 * An output byte is the sum over all inputs of coefficient * byte in GF(2^8), where a sum is an
 * XOR. The product is the XOR of two table entries, one for each half of the byte: c * 0xab is
 * high[0xa] ^ low[0xb]. A table has 16 entries, so one swizzle looks up 16 bytes at once.
 *
 * `src/content/erasure/wasm-kernel.ts` puts tables and inputs into the memory. Inputs, and outputs
 * too, are `$stride` bytes apart.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import loadWabt from 'wabt'

const OUT = fileURLToPath(new URL('../src/content/erasure/kernel-wasm.ts', import.meta.url))

/**
 * Each turn of a loop handles this many vectors of 16 bytes, so that a table is loaded once for
 * both.
 */
const VECTORS = [0, 1]
const MIXED_OUTPUTS = [1, 2, 3]

const lines = (items, text) => items.map(text).join('\n')

/**
 * A function that runs `eachInput` for all inputs at one position, then the same at the next one.
 * Its parameters are addresses and lengths in bytes. `length` must be a multiple of 32 and not 0.
 */
const overAllPositions = ({ name, outputs, locals, eachInput }) => `
  (func (export "${name}")
    (param $tables i32) (param $inputs i32) (param $inputs_end i32) (param $stride i32) (param $length i32)
    (param $output i32) (local $input i32) (local $table i32) (local $position_end i32)
    ${lines(outputs, (o) => lines(VECTORS, (v) => `(local $sum${o}_${v} v128)`))}
    ${locals}
    (local.set $position_end (i32.add (local.get $inputs) (local.get $length)))
    (loop $positions
      ${lines(outputs, (o) => lines(VECTORS, (v) => `(local.set $sum${o}_${v} (v128.const i64x2 0 0))`))}
      (local.set $table (local.get $tables))
      (local.set $input (local.get $inputs))
      (loop $next_input
        ${eachInput}
        (local.set $input (i32.add (local.get $input) (local.get $stride)))
        (br_if $next_input (i32.lt_u (local.get $input) (local.get $inputs_end))))
      (local.set $input (local.get $output))
      ${lines(
        outputs,
        (o) => `
      ${lines(VECTORS, (v) => `(v128.store offset=${16 * v} (local.get $input) (local.get $sum${o}_${v}))`)}
      (local.set $input (i32.add (local.get $input) (local.get $stride)))`,
      )}
      (local.set $output (i32.add (local.get $output) (i32.const 32)))
      (local.set $inputs_end (i32.add (local.get $inputs_end) (i32.const 32)))
      (local.set $inputs (i32.add (local.get $inputs) (i32.const 32)))
      (br_if $positions (i32.lt_u (local.get $inputs) (local.get $position_end)))))`

/** All coefficients are 1: the output is the XOR of the inputs. */
const xor = overAllPositions({
  name: 'xor',
  outputs: [0],
  locals: '',
  eachInput: lines(
    VECTORS,
    (v) => `
        (local.set $sum0_${v}
          (v128.xor (local.get $sum0_${v}) (v128.load offset=${16 * v} (local.get $input))))`,
  ),
})

const add = (sum, table, halves) => `
        (local.set ${sum} (v128.xor (local.get ${sum})
          (i8x16.swizzle (local.get ${table}) (local.get ${halves}))))`

/**
 * `count` outputs with any coefficients. For each input, there are `count` pairs of tables.
 * @param withXor a further output is the XOR of the inputs
 */
const mix = (count, withXor) => {
  const outputs = MIXED_OUTPUTS.slice(0, count).map((n) => n - 1)
  return overAllPositions({
    name: `mix${count}${withXor ? 'xor' : ''}`,
    outputs: withXor ? [...outputs, count] : outputs,
    // V8 would build a constant anew in each turn of the loop. So the mask is calculated from a
    // parameter, which is never 0.
    locals: `(local $entries v128) (local $mask v128)
    ${lines(VECTORS, (v) => `(local $low${v} v128) (local $high${v} v128)`)}
    (local.set $mask (i8x16.splat (select (i32.const 15) (i32.const 0) (local.get $length))))`,
    eachInput: `
        ${lines(
          VECTORS,
          (v) => `
        (local.set $low${v} (v128.load offset=${16 * v} (local.get $input)))
        ${withXor ? `(local.set $sum${count}_${v} (v128.xor (local.get $sum${count}_${v}) (local.get $low${v})))` : ''}
        (local.set $high${v}
          (v128.and (i64x2.shr_u (local.get $low${v}) (i32.const 4)) (local.get $mask)))
        (local.set $low${v}
          (v128.and (local.get $low${v}) (local.get $mask)))`,
        )}
        ${lines(
          outputs,
          (o) => `
        (local.set $entries (v128.load offset=${32 * o} (local.get $table)))
        ${lines(VECTORS, (v) => add(`$sum${o}_${v}`, '$entries', `$low${v}`))}
        (local.set $entries (v128.load offset=${32 * o + 16} (local.get $table)))
        ${lines(VECTORS, (v) => add(`$sum${o}_${v}`, '$entries', `$high${v}`))}`,
        )}
        (local.set $table (i32.add (local.get $table) (i32.const ${32 * count})))`,
  })
}

const text = `(module
  (memory (export "memory") 11)
  ${xor}
  ${lines(MIXED_OUTPUTS, (count) => mix(count, false) + mix(count, true))}
)`

const wabt = await loadWabt()

function compile(source) {
  const features = { simd: true, relaxed_simd: true }
  const module = wabt.parseWat('kernel.wat', source, features)
  module.validate(features)
  const { buffer } = module.toBinary({})
  module.destroy()
  return Buffer.from(buffer).toString('base64')
}

if (process.argv.includes('--print')) {
  process.stdout.write(`${text}\n`)
  process.exit(0)
}

const generated = `// Generated by scripts/erasure-kernel.mjs.

/** The erasure coding kernel as a base64-encoded WebAssembly module. */
export const KERNEL =
  '${compile(text)}'

/**
 * The kernel compiled with relaxed SIMD swizzles, which take one instruction instead of two.
 * Node.js 20 supports them only with a flag.
 */
export const RELAXED_KERNEL =
  '${compile(text.replaceAll('i8x16.swizzle', 'i8x16.relaxed_swizzle'))}'
`

if (!process.argv.includes('--check')) writeFileSync(OUT, generated)
else if (readFileSync(OUT, 'utf8') !== generated) {
  process.stderr.write(`${OUT} is out of date\nrun: npm run erasure-kernel\n`)
  process.exitCode = 1
}
