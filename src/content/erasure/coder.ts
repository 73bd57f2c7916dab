/** Calculates the parity shards of a stripe, and restores lost shards. */
import { setImmediate } from 'node:timers/promises'
import { type AbortOptions, DpsError, plural } from '../../base/index.js'
import { type Kernel, plainKernel } from './kernel.js'
import { KERNEL, RELAXED_KERNEL } from './kernel-wasm.js'
import { conversion, DATA_SHARDS_MAX, PARITY_SHARDS_MAX } from './matrix.js'
import { wasmKernel } from './wasm-kernel.js'

/**
 * Input bytes after which other work may run. They take less than 1 ms, and 15 ms on machines without SIMD.
 */
const TURN_BYTES = 3 * 1024 * 1024

export interface Shard {
  /** Data shards have the numbers from 0, and the parity shards follow. */
  number: number
  bytes: Uint8Array
}

let fastest: Kernel | undefined

function kernel(): Kernel {
  fastest ??= wasmKernel(RELAXED_KERNEL) ?? wasmKernel(KERNEL) ?? plainKernel
  return fastest
}

/**
 * Overwrites `parity` with the parity shards of `data`: systematic Reed-Solomon over GF(2^8) with a Cauchy matrix
 * (see `matrix.ts`). Data shards may have different lengths, and the parity must be as long as the longest.
 *
 * @throws INVALID_ARGUMENT unless there are 1 to 16 data shards and at most 4 parity shards
 */
export function encodeParity(
  data: readonly Uint8Array[],
  parity: readonly Uint8Array[],
  options: AbortOptions = {},
): Promise<void> {
  const from = data.map((bytes, number) => ({ number, bytes }))
  const to = parity.map((bytes, i) => ({ number: data.length + i, bytes }))
  return rebuildShards(data.length, from, to, options)
}

/**
 * Calculates the shards `to` and overwrites their bytes. Nothing checks the result:
 * a wrong byte in one of the other shards makes wrong bytes here, so compare the hashes.
 *
 * No bytes may change before this settles. After an abort, the bytes of `to` are undefined.
 *
 * @param from shards that exist, at least as many as the stripe has data shards. Further shards are ignored.
 * @param to each as long as the shard was
 * @throws INVALID_ARGUMENT if there are not enough shards, or more than a stripe can have
 */
export async function rebuildShards(
  dataShards: number,
  from: readonly Shard[],
  to: readonly Shard[],
  { signal }: AbortOptions = {},
): Promise<void> {
  // Parity shards are used in their order, because the first one needs the least work.
  const used = [...from].sort((a, b) => a.number - b.number).slice(0, dataShards)
  checkShards(dataShards, used, to)
  const numbers = (shards: readonly Shard[]) => shards.map(({ number }) => number)
  const rows = conversion(dataShards, numbers(used), numbers(to))
  const length = Math.max(0, ...to.map(({ bytes }) => bytes.length))
  const step = Math.ceil(TURN_BYTES / dataShards)
  for (let at = 0; at < length; at += step) {
    if (at > 0) await setImmediate()
    signal?.throwIfAborted()
    const piece = ({ bytes }: Shard) => bytes.subarray(at, at + step)
    kernel()(rows, used.map(piece), to.map(piece))
  }
}

function checkShards(dataShards: number, from: readonly Shard[], to: readonly Shard[]): void {
  const isNumber = ({ number }: Shard) =>
    Number.isInteger(number) && number >= 0 && number < dataShards + PARITY_SHARDS_MAX
  const isPossible =
    Number.isInteger(dataShards) &&
    dataShards >= 1 &&
    dataShards <= DATA_SHARDS_MAX &&
    to.length <= PARITY_SHARDS_MAX &&
    [...from, ...to].every(isNumber)
  if (!isPossible) throw new DpsError('INVALID_ARGUMENT', 'erasure coding: no such shards')
  const different = new Set(from.map(({ number }) => number)).size
  if (different === dataShards) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `erasure coding: ${plural(different, 'shard is', 'shards are')} not enough, ${dataShards} are needed`,
  )
}
