/**
 * Runs the WebAssembly version of the erasure-coding kernel. Its source is in
 * `scripts/erasure-kernel.mjs`.
 */
import { setFlagsFromString } from 'node:v8'
import { multiply } from './field.js'
import type { Kernel } from './kernel.js'
import { DATA_SHARDS_MAX, PARITY_SHARDS_MAX } from './matrix.js'

/**
 * Number of bytes of each input that are copied into WebAssembly memory at a time, chosen so that
 * inputs and outputs stay in the L2 cache. Must be a multiple of 32, the kernel's step size.
 */
const PIECE_BYTES = 32 * 1024

/**
 * Distance, in bytes, between consecutive inputs in WebAssembly memory. It is not a power of two,
 * because the same position in every input would then compete for the same cache lines.
 */
const STRIDE = PIECE_BYTES + 64

/** Size, in bytes, of the lookup tables for one coefficient: two tables of 16 entries. */
const TABLES_BYTES = 32

const INPUTS_AT = DATA_SHARDS_MAX * PARITY_SHARDS_MAX * TABLES_BYTES

type KernelFunction = (
  tables: number,
  inputs: number,
  inputsEnd: number,
  stride: number,
  length: number,
  output: number,
) => void

interface KernelExports extends Record<'xor' | `mix${1 | 2 | 3}${'' | 'xor'}`, KernelFunction> {
  memory: { buffer: ArrayBuffer }
}

/**
 * The subset of the WebAssembly API that this file uses. The Node.js type definitions don't include
 * it.
 */
interface WebAssemblyApi {
  validate(code: Uint8Array): boolean
  Module: new (code: Uint8Array) => object
  Instance: new (module: object) => { exports: unknown }
}

/** A group of outputs that a single kernel function computes in one pass. */
interface Group {
  run: KernelFunction
  tables: number
  rows: readonly Uint8Array[]
  outputs: readonly Uint8Array[]
}

/**
 * Compiles a WebAssembly kernel, or returns undefined if this machine can't run it. The kernel
 * supports at most 16 inputs and 4 outputs.
 *
 * @param code the WebAssembly module, in base64
 */
export function wasmKernel(code: string): Kernel | undefined {
  const functions = withRelaxedSimd(() => compile(Buffer.from(code, 'base64')))
  if (functions === undefined) return undefined
  const memory = new Uint8Array(functions.memory.buffer)

  return (rows, inputs, outputs) => {
    const groups = groupsOf(functions, rows, outputs)
    for (const group of groups) writeTables(memory, group)
    const inputsEnd = INPUTS_AT + inputs.length * STRIDE
    const total = Math.max(0, ...outputs.map((output) => output.length))
    for (let at = 0; at < total; at += PIECE_BYTES) {
      const length = Math.min(PIECE_BYTES, total - at)
      for (const [i, input] of inputs.entries()) {
        const start = INPUTS_AT + i * STRIDE
        const piece = input.subarray(at, at + length)
        memory.set(piece, start)
        if (piece.length < length) memory.fill(0, start + piece.length, start + length)
      }
      for (const { run, tables, outputs } of groups) {
        run(tables, INPUTS_AT, inputsEnd, STRIDE, length, inputsEnd)
        for (const [i, output] of outputs.entries()) {
          const bytes = Math.min(length, output.length - at)
          const start = inputsEnd + i * STRIDE
          if (bytes > 0) output.set(memory.subarray(start, start + bytes), at)
        }
      }
    }
  }
}

function compile(bytes: Uint8Array): KernelExports | undefined {
  // `node --jitless` has no WebAssembly, and old processors have no SIMD.
  const { WebAssembly: api } = globalThis as { WebAssembly?: WebAssemblyApi }
  if (!api?.validate(bytes)) return undefined
  return new api.Instance(new api.Module(bytes)).exports as KernelExports
}

/**
 * Runs `work` with relaxed SIMD enabled, which requires a V8 flag in Node.js 20. The flag is set
 * only temporarily, because the compiled code cache depends on all V8 flags.
 */
function withRelaxedSimd<T>(work: () => T): T {
  if (!process.versions.node.startsWith('20.')) return work()
  setFlagsFromString('--experimental-wasm-relaxed-simd')
  try {
    return work()
  } finally {
    setFlagsFromString('--no-experimental-wasm-relaxed-simd')
  }
}

/**
 * Assigns the outputs to kernel functions. An output whose coefficients are all 1 is a plain XOR
 * and needs no tables, so it is computed together with another group where possible.
 */
function groupsOf(
  functions: KernelExports,
  rows: readonly Uint8Array[],
  outputs: readonly Uint8Array[],
): Group[] {
  const isXor = (i: number) => rows[i]!.every((coefficient) => coefficient === 1)
  const xors = outputs.filter((_, i) => isXor(i))
  const mixed = [...rows.keys()].filter((i) => !isXor(i))
  const groups: Group[] = []
  for (let first = 0; first < mixed.length; first += 3) {
    const members = mixed.slice(first, first + 3)
    const xor = xors.splice(0, 1)
    groups.push({
      run: functions[`mix${members.length as 1 | 2 | 3}${xor.length > 0 ? 'xor' : ''}`],
      tables: first * DATA_SHARDS_MAX * TABLES_BYTES,
      rows: members.map((i) => rows[i]!),
      outputs: [...members.map((i) => outputs[i]!), ...xor],
    })
  }
  for (const xor of xors) groups.push({ run: functions.xor, tables: 0, rows: [], outputs: [xor] })
  return groups
}

/**
 * Writes the nibble lookup tables for each pair of input and output: the coefficient's products
 * with 0x00 to 0x0f, followed by its products with 0x00, 0x10, …, 0xf0.
 */
function writeTables(memory: Uint8Array, { tables, rows }: Group): void {
  let at = tables
  for (let input = 0; input < (rows[0]?.length ?? 0); input++) {
    for (const row of rows) {
      for (let half = 0; half < 16; half++) {
        memory[at + half] = multiply(row[input]!, half)
        memory[at + 16 + half] = multiply(row[input]!, half << 4)
      }
      at += TABLES_BYTES
    }
  }
}
