/** Computes the parity shards of a stripe and reconstructs lost shards. */
import { setImmediate } from 'node:timers/promises'
import { type AbortOptions, DpsError, plural } from '../../base/index.js'
import { type Kernel, plainKernel } from './kernel.js'
import { KERNEL, RELAXED_KERNEL } from './kernel-wasm.js'
import { conversionMatrix, DATA_SHARDS_MAX, PARITY_SHARDS_MAX } from './matrix.js'
import { wasmKernel } from './wasm-kernel.js'

/**
 * Number of input bytes to process before yielding to the event loop. This much takes less than 1
 * ms, or 15 ms on machines without SIMD.
 */
const TURN_BYTES = 3 * 1024 * 1024

export interface Shard {
  /**
   * Index of the shard within its stripe. Data shards are numbered from 0, followed by the parity
   * shards.
   */
  number: number
  bytes: Uint8Array
}

let fastest: Kernel | undefined

function kernel(): Kernel {
  fastest ??= wasmKernel(RELAXED_KERNEL) ?? wasmKernel(KERNEL) ?? plainKernel
  return fastest
}

/**
 * Computes the parity shards of `data` and writes them into `parity`, using systematic Reed-Solomon
 * coding over GF(2^8) with a Cauchy matrix (see `matrix.ts`). Data shards may differ in length, and
 * each parity buffer must be as long as the longest of them.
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
 * Reconstructs the shards in `to` from those in `from`, overwriting their buffers. The result is
 * not verified: a corrupt input shard produces corrupt output, so the caller should compare hashes.
 *
 * None of the buffers may be modified until the promise settles. After an abort, the contents of
 * `to` are undefined.
 *
 * @param from the available shards, at least as many as the stripe has data shards. Extra shards
 *   are ignored.
 * @param to the shards to reconstruct, each with a buffer of the shard's original length
 * @throws INVALID_ARGUMENT if there are too few shards, or more than a stripe can have
 */
export async function rebuildShards(
  dataShards: number,
  from: readonly Shard[],
  to: readonly Shard[],
  { signal }: AbortOptions = {},
): Promise<void> {
  // Prefer shards with lower numbers, because the first parity shard is the cheapest to decode
  // with.
  const used = [...from].sort((a, b) => a.number - b.number).slice(0, dataShards)
  checkShards(dataShards, used, to)
  const numbers = (shards: readonly Shard[]) => shards.map(({ number }) => number)
  const rows = conversionMatrix(dataShards, numbers(used), numbers(to))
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
  if (!isPossible)
    throw new DpsError('INVALID_ARGUMENT', 'erasure coding: invalid shard count or shard number')
  const different = new Set(from.map(({ number }) => number)).size
  if (different === dataShards) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `erasure coding: only ${plural(different, 'shard is', 'shards are')} available, but ${dataShards} are needed`,
  )
}
