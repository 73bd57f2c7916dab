/** How the simulated code of vaults differs from the real one. */
import { patch } from '../bugs/bug.js'
import type { Patch } from '../bundle.js'

/** Imports of the files `below` a folder of `src/` that lead to a file in `stubs/`. */
export const VAULT_STUBS = [
  { filter: /^node:crypto$/, below: '', stub: 'crypto.ts' },
  { filter: /^@aws-sdk\/client-s3$/, below: 'vault', stub: 's3.ts' },
  { filter: /^age-encryption$/, below: 'vault', stub: 'age.ts' },
  { filter: /^node:zlib$/, below: 'vault', stub: 'zlib.ts' },
  { filter: /^node:fs\/promises$|\/leveldb\/index\.js$/, below: 'vault/member', stub: 'disk.ts' },
  {
    filter: /^node:fs\/promises$|\/leveldb\/index\.js$/,
    below: 'vault/repository',
    stub: 'disk.ts',
  },
]

export const PART_BYTES = 2048

function constant(file: string, name: string, value: number): Patch[] {
  return patch(`vault/${file}.ts`, `const ${name} = `, `const ${name} = ${value} // `)
}

export const VAULT_PATCHES: readonly Patch[] = [
  // A few tiny files fill several packs.
  constant('format/envelope', 'PART_BYTES', PART_BYTES),
  constant('format/snapshot', 'BLOCKS_PER_BLOB', 4),
  constant('repository/packer', 'FILLED_BYTES', 6_000),
  constant('repository/packer', 'FRAME_BYTES', 2_048),
  constant('repository/repository', 'FEW_PACKS', 12),
  constant('repository/repository', 'SHARD_PACKS_MAX', 0),
  constant('repository/read-runs', 'RUN_BYTES', 2 * PART_BYTES),
  constant('repository/kept-frames', 'SLICE_BYTES', 512),
  constant('tasks/executor', 'RETIRED_AT_ONCE', 6),
  constant('tasks/repack', 'REWRITTEN_AT_ONCE', 6),
  constant('plan/prune', 'SMALL_PACKS_MAX', 12),
  constant('plan/prune', 'MERGED_TREE_PACKS', 8),
  constant('plan/prune', 'MERGED_PACKS_MAX', 6),
  constant('tasks/catalog', 'SAMPLED_PACKS', 8),
  constant('tasks/catalog', 'MERGED_LISTS', 3),
  constant('tasks/cool', 'COOLED_BYTES', 8_000),
  // A slow put stores its first extents before its end.
  patch('ingest/ingest.ts', 'SLAB_BYTES = 64 * 1024', 'SLAB_BYTES = 4 * 1024'),
  // Days pass in seconds.
  constant('member/schedule', 'PRUNE_EVERY_MS', 25_000),
  constant('tasks/prune-gain', 'SURVEY_EVERY_MS', 60_000),
  constant('member/schedule', 'FIRST_CHECK_MS', 50_000),
  constant('member/turns', 'TURN_MS', 400),
  constant('member/turns', 'SHORT_TURN_MS', 100),
  // Idle steps cost time, and find nothing.
  constant('member/writer', 'POLL_MS', 2_500),
  constant('member/vaults', 'POLL_MS', 4_000),
  // Simulated nodes have no keys to sign blocks.
  patch('signed-history/blocks/note.ts', 'return verify(null, ', 'return true // '),
  patch(
    'signed-history/blocks/note.ts',
    'if (peerId.length <= PEER_ID_TEXT_MAX) {',
    'return Buffer.from(peerId); {',
  ),
  // A rebuild writes its state to the store that it gets in place of a directory, and makes no Raft
  // log.
  patch('metadata/cluster/rebuild.ts', 'await new LevelStateStore(to).open(GENERATION)', 'to'),
  patch('metadata/cluster/rebuild.ts', 'await createLog(', '// '),
].flat()
