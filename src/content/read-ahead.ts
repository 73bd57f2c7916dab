/** Loads manifests before a walk needs them, to avoid one round trip per manifest. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, childController, TreeReadAhead } from '../base/index.js'
import { cidOf, type Digest, digestKey, digestOf, kindOf } from './cid.js'
import { decodeManifest } from './codec.js'
import type { LoadManifest, Manifest } from './manifest.js'

export interface ManifestReadAheadOptions extends AbortOptions {
  /**
   * Set if the walk also reads the manifests of files.
   * @default it reads only those of directories
   */
  withFiles?: boolean
  /** Checks whether the walk will skip a manifest. It must have no side effects. */
  isSkipped?(digest: Digest): boolean
}

/**
 * Runs a depth-first walk over manifests that may come from peers. The walk gets a loader that
 * loads the children of each manifest concurrently. None of these loads outlasts the walk, and if
 * one fails, the walk gets the error when it reaches that manifest.
 */
export async function* readingAhead<T>(
  load: LoadManifest,
  walk: (load: LoadManifest) => AsyncIterable<T>,
  { signal, withFiles = false, isSkipped }: ManifestReadAheadOptions = {},
): AsyncGenerator<T, void, undefined> {
  const controller = childController(signal)
  const childrenOf = (bytes: Uint8Array) =>
    manifestsBelow(decodeManifest(bytes), withFiles).filter((cid) => !isSkipped?.(digestOf(cid)))
  const ahead = new TreeReadAhead<CID, Uint8Array>({
    load: async (cid) => await load(cid, { signal: controller.signal }),
    keyOf: (cid) => digestKey(digestOf(cid)),
    childrenOf,
    bytesOf: (bytes) => bytes.length,
  })
  let last: { cid: CID; bytes: Uint8Array } | undefined
  try {
    yield* walk(async (cid, options) => {
      if (kindOf(cid) !== 'manifest') return await load(cid, options)
      // A walk checks a directory before it enters it, and so loads it twice in a row.
      if (last?.cid.equals(cid)) return last.bytes
      let bytes = await ahead.take(cid)
      if (bytes === undefined) {
        bytes = await load(cid, options)
        ahead.expect(childrenOf(bytes))
      }
      last = { cid, bytes }
      return bytes
    })
  } finally {
    controller.abort()
    await ahead.stop()
    controller.dispose()
  }
}

function manifestsBelow(node: Manifest, withFiles: boolean): CID[] {
  if (node.type === 'directory-index')
    return node.children.map(({ digest }) => cidOf('manifest', digest))
  if (node.type !== 'directory-leaf')
    return withFiles && node.level > 0 ? node.digests.map((each) => cidOf('manifest', each)) : []
  return node.entries.flatMap((entry) => {
    if (entry.kind === 'symlink' || kindOf(entry.cid) !== 'manifest') return []
    return withFiles || entry.kind === 'directory' ? [entry.cid] : []
  })
}
