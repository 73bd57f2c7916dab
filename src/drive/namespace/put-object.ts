/**
 * Stores S3 objects. The small objects of a caller that are committed together share a command, and
 * therefore count as a single change for `undo`. A tiny object also skips the quorum read before its
 * commit.
 */

import { DpsError, nowNs, toDpsError } from '../../base/index.js'
import { smallTree } from '../../ingest/index.js'
import { basisOf, placeOf, policyOfNew, unsetAttributes, type View } from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import { copiesOfPut } from '../../write/index.js'
import { fileItem, type PutFileComponents, putFile } from './put-file.js'
import { allowanceAt, checkQuota } from './quotas.js'
import type { PutFileOptions } from './types.js'

/**
 * Maximum size, in bytes, of a tiny object. Up to this size, the overhead of a stream and a quorum
 * read far exceeds the cost of storing the data.
 */
const TINY_BYTES_MAX = 64 * 1024

/**
 * Decides where and how an object is stored. The function may be called twice, and may depend only
 * on the state that `basisOf` covers. If it throws on a stale view, it is called again with a
 * current one.
 */
export type PlanObject = (
  view: View,
) => Pick<PutFileOptions, 'version' | 'parents' | 'details'> & { path: string }

/**
 * Stores an object at the location chosen by `plan`. Fails with the same errors as {@link putFile},
 * or with an error thrown by `plan`.
 *
 * @returns the object's new version number
 */
export async function putObject(
  components: PutFileComponents,
  source: AsyncIterable<Uint8Array>,
  plan: PlanObject,
  { sha256, ...call }: CallOptions & Pick<PutFileOptions, 'sha256'>,
): Promise<number> {
  const { metadata, writes, garbageBudget, hashes, running, clock } = components
  const { signal, caller } = call
  const body = await readIfTiny(source)
  if (!(body instanceof Uint8Array)) {
    // A stream cannot be replayed, so it must be planned on the current state.
    const { path, ...options } = plan(await metadata.read({ signal }))
    const put = { exactly: true, hasRead: true, sha256, ...options }
    return (await putFile(components, body, path, put, { ...call, change: 'any' })).version
  }

  const tree = await smallTree(body, hashes, undefined, sha256?.())
  const file = { cid: tree.cid, sizeBytes: tree.sizeBytes, sha256: tree.digest }
  /** Plans the write. It is synchronous, so that all decisions are based on the same state. */
  const decide = (view: View, { isStale = false } = {}) => {
    const options = plan(view)
    const place = placeOf(options.path)
    const room = allowanceAt(view, place, { caller })
    checkQuota(room, body.length)
    const wanted = copiesOfPut(view, policyOfNew(view, place))
    // The commit does not check `min-copies`, and a stale view may count copies that no longer
    // exist.
    if (isStale && wanted.strictPolicy !== undefined)
      throw new DpsError(
        'FAILED_PRECONDITION',
        'this policy requires an up-to-date view of the cluster state',
      )
    const item = fileItem(file, place, unsetAttributes('file', nowNs(clock)), options)
    garbageBudget.takeWrite(room, body.length)
    return { item, wanted }
  }
  const commit = async ({ item, wanted }: ReturnType<typeof decide>, basis?: Uint8Array) => {
    const put = {
      item: { basis, ...item },
      blocks: tree.blocks,
      wanted,
      caller,
      ...requestIdsOf(call),
    }
    const putting = (signal: AbortSignal) => writes.putSmall({ ...put, change: 'any' }, { signal })
    return (await running.run(signal, putting)).version
  }

  const view = await metadata.read({ signal, stale: true })
  const early = unlessRefused(() => decide(view, { isStale: true }))
  if (early !== undefined) {
    try {
      return await commit(early, basisOf(view, early.item.place.names.slice(0, -1)))
    } catch (error) {
      // FAILED_PRECONDITION means that nothing was committed. Either the basis has changed, or the
      // second attempt will report the cause.
      if (toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
    }
  }
  return commit(decide(await metadata.read({ signal })))
}

function unlessRefused<T>(decide: () => T): T | undefined {
  try {
    return decide()
  } catch {
    return undefined
  }
}

/**
 * Reads a stream into memory if it is tiny.
 *
 * @returns all the data if the stream is tiny, or otherwise a stream that yields all the data from
 *   the start
 */
async function readIfTiny(
  source: AsyncIterable<Uint8Array>,
): Promise<Uint8Array | AsyncIterable<Uint8Array>> {
  const rest = source[Symbol.asyncIterator]()
  const pieces: Uint8Array[] = []
  for (let bytes = 0; bytes <= TINY_BYTES_MAX; ) {
    const { done, value } = await rest.next()
    if (done) return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
    pieces.push(value)
    bytes += value.length
  }
  return (async function* () {
    try {
      yield* pieces
      yield* { [Symbol.asyncIterator]: () => rest }
    } finally {
      await rest.return?.()
    }
  })()
}
