/** `moveMarker` removes a delete marker of S3, which is the end of a past version that nothing has replaced. Pure. */
import { packed, readMessage } from '../../machine/packed.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { flags, flagsOf } from './fields.js'

/** Only older logs contain it. Nodes now send `removeVersion`. */
export interface MoveMarkerCommand {
  type: 'moveMarker'
  /** The number of the past version that ended with the marker. It counts as replaced from now on. */
  from: number
  /** This past version ends with the marker instead. Undefined: the marker is removed. */
  to?: number
}

export const moveMarker = namespaceCommand<MoveMarkerCommand, Record<never, never>>({
  type: 'moveMarker',
  schemaOf: () => 6,
  encode: ({ from, to }) =>
    packed((into) => {
      into.u8(flags(to !== undefined))
      into.u64(from)
      if (to !== undefined) into.u64(to)
    }),
  decode: (bytes) =>
    readMessage('move marker', bytes, (from) => {
      const hasTarget = flagsOf(from, 1) === 1
      const number = from.u64()
      return { type: 'moveMarker', from: number, ...(hasTarget && { to: from.u64() }) }
    }),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: (draft, { from, to }) => {
    applyMoveMarker(draft, from, to)
    return {}
  },
})

/** Does nothing if the past version has no marker. */
export function applyMoveMarker(draft: NamespaceDraft, from: number, to?: number): void {
  const ended = draft.pastVersion(from)
  if (ended === undefined || ended.isReplaced) return
  draft.changePastVersion(from, { ...ended, isReplaced: true })
  const target = to === undefined ? undefined : draft.pastVersion(to)
  if (target === undefined) return
  const { untilIndex, endedAtMs, endedBy, change } = ended
  const marker = { untilIndex, endedAtMs, endedBy, change, isReplaced: false }
  draft.changePastVersion(to!, { ...target, ...marker })
}
