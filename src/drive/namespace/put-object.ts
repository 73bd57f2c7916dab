/**
 * Puts the objects of programs. A small one needs no round to the quorum before its commit, and shares its write and its
 * command with others. These are then one change for `undo`, so this is not for files that people put.
 */

import { DpsError, nowNs, raceSignal, toDpsError } from '../../base/index.js'
import { smallTree } from '../../ingest/index.js'
import { basisOf, placeOf, policyOfNew, unsetAttributes, type View } from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import { copiesOfPut } from '../../write/index.js'
import { fileItem, type PutFileComponents, putFile } from './put-file.js'
import { checkRoom, roomAt } from './quotas.js'
import type { PutFileOptions } from './types.js'

/** For a file up to this size, its write and its command cost far more than its bytes. */
const SMALL_BYTES_MAX = 64 * 1024

/**
 * Decides where and how an object is stored. It may be called twice, and may rely only on the rules that `basisOf` covers.
 * If it throws on an old state, it is asked again with the current one.
 */
export type PlanObject = (
  view: View,
) => Pick<PutFileOptions, 'version' | 'parents' | 'details'> & { path: string }

/** Like {@link putFile}, and with the errors of `plan`. @returns the version of the object */
export async function putObject(
  components: PutFileComponents,
  source: AsyncIterable<Uint8Array>,
  plan: PlanObject,
  { sha256, ...call }: CallOptions & Pick<PutFileOptions, 'sha256'>,
): Promise<number> {
  const { metadata, writes, garbageBudget, hashes, running, clock } = components
  const { signal, caller } = call
  const body = await readIfSmall(source)
  if (!(body instanceof Uint8Array)) {
    // A stream can't be sent twice, so its plan must be current.
    const { path, ...options } = plan(await metadata.read({ signal }))
    const put = { exactly: true, hasRead: true, sha256, ...options }
    return (await putFile(components, body, path, put, call)).version
  }

  const tree = await smallTree(body, hashes, undefined, sha256?.())
  const file = { cid: tree.cid, sizeBytes: tree.sizeBytes, sha256: tree.digest }
  /** Has no `await`, so that all decisions are from one state. */
  const decide = (view: View, { isStale = false } = {}) => {
    const options = plan(view)
    const place = placeOf(options.path)
    const room = roomAt(view, place, { caller })
    checkRoom(room, body.length)
    const wanted = copiesOfPut(view, policyOfNew(view, place))
    // The commit doesn't check `min-copies`, and an old state may count copies that are gone.
    if (isStale && wanted.strictPolicy !== undefined)
      throw new DpsError('FAILED_PRECONDITION', 'the policy needs the current state')
    const item = fileItem(file, place, unsetAttributes('file', nowNs(clock)), options)
    garbageBudget.takeWrite(room, body.length)
    return { item, wanted }
  }
  const commit = async ({ item, wanted }: ReturnType<typeof decide>, basis?: Uint8Array) => {
    const init = { wanted, caller, signal: running.signal, ...requestIdsOf(call) }
    const committing = writes.commitSmall(tree, { basis, ...item }, init)
    return (await raceSignal(running.track(committing), signal)).version
  }

  const view = await metadata.read({ signal, stale: true })
  const early = unlessRefused(() => decide(view, { isStale: true }))
  if (early !== undefined) {
    try {
      return await commit(early, basisOf(view, early.item.place.names.slice(0, -1)))
    } catch (error) {
      // The basis has changed, or something else that a second attempt will report. Nothing was committed.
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

/** @returns all bytes of a small stream. Otherwise a stream that has all of them */
async function readIfSmall(
  source: AsyncIterable<Uint8Array>,
): Promise<Uint8Array | AsyncIterable<Uint8Array>> {
  const rest = source[Symbol.asyncIterator]()
  const pieces: Uint8Array[] = []
  for (let bytes = 0; bytes <= SMALL_BYTES_MAX; ) {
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
