/** Measures how large the replicated state becomes. */
import { EXTENT_BYTES, type PlacedHolder } from '../../src/metadata/index.js'
import { ATTRIBUTES, addSegmentsOf, fileId, NamespaceState, place } from './namespace-support.js'

/** Each row also has a checksum of this size. */
const CHECKSUM_BYTES = 4

/** Bytes of all keys and values after a put of so many files with three copies. */
export function metadataBytes(files: number, sizeBytes: number): number {
  const state = new NamespaceState()
  const holders = [...'abc'].map((last): PlacedHolder => {
    return { peerId: `12D3KooWLbnn${'x'.repeat(39)}${last}`, state: 'confirmed' }
  })
  const { transactionId } = state.run({
    type: 'openTransaction',
    holder: holders[0]!.peerId,
    ttlMs: 1000,
  })
  const items = Array.from({ length: files }, (_, i) => {
    const file = { name: `${i}`, sizeBytes, policy: 'default' }
    const segmented = sizeBytes > EXTENT_BYTES && {
      written: { segments: addSegmentsOf(state, file, { transactionId, written: { holders } }) },
    }
    const content = {
      kind: 'file' as const,
      fileId: fileId(file.name),
      sizeBytes,
      policy: file.policy,
      ...segmented,
    }
    return { place: place(`/file ${i}`), content, attributes: ATTRIBUTES }
  })
  const result = state.run({
    type: 'put',
    transactionId,
    items,
    closes: true,
    placements: [holders],
  })
  const stored = result.items.filter((item) => !('code' in item)).length
  if (stored < files) throw new Error(`only ${stored} of ${files} files were put`)
  const rows = [...state.rows.values()]
  return rows.reduce((sum, [key, value]) => sum + key.length + CHECKSUM_BYTES + value.length, 0)
}
