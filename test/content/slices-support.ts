/** Erasure codes a whole extent at once. */
import { type ErasureCode, SliceEncoder, sha256 } from '../../src/content/index.js'

interface Extent {
  id: number
  code: ErasureCode
  chunks: readonly Uint8Array[]
  manifests: readonly Uint8Array[]
}

/** @returns `blocks`: all blocks of each slice */
export async function encodeSlices({ id, code, chunks, manifests }: Extent) {
  const encoder = new SliceEncoder({ code, id })
  const added = chunks.map((bytes) =>
    encoder.add([{ digest: sha256(bytes), kind: 'chunk', bytes }]),
  )
  const { slices, blocks: last } = await encoder.finish(manifests)
  const all = [...(await Promise.all(added)), last]
  return { slices, blocks: slices.map((_, slice) => all.flatMap((each) => each[slice]!)) }
}
