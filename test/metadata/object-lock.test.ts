/** No command can permanently delete a locked S3 object. */
import { describe, expect, test } from 'vitest'
import { contentOf, S3_LOCK_ATTRIBUTE, statEntry, versionsAt } from '../../src/metadata/index.js'
import { ObjectDetails } from '../../src/wire/metadata/buckets.js'
import {
  ATTRIBUTES,
  checkLedger,
  fileId,
  NamespaceState,
  place,
  putText,
} from './namespace-support.js'

const DAY_MS = 24 * 3_600_000
const NONE = ObjectDetails.decode(new Uint8Array(0))
const BY = '12D3KooWnode'

type Lock = Partial<Pick<ObjectDetails, 'lockMode' | 'retainDays' | 'retainUntilMs' | 'legalHold'>>

function describeObject(state: NamespaceState, lock: Lock, more: object = {}) {
  const details = ObjectDetails.encode({ ...NONE, etag: 'x', ...lock })
  return state.run({ type: 'describeObject', place: place('/b/f'), details, ...more })
}

function bucketWith(lock: Lock): NamespaceState {
  const state = new NamespaceState()
  state.run({ type: 'mkdir', place: place('/b'), attributes: ATTRIBUTES, parents: false })
  const value = Buffer.from('{}')
  state.run({ type: 'setUserAttribute', place: place('/b'), name: S3_LOCK_ATTRIBUTE, value })
  putText(state, '/b/f', 'locked')
  describeObject(state, lock)
  return state
}

const isStored = (state: NamespaceState) => contentOf(state, fileId('locked')) !== undefined

describe('a locked object', () => {
  test.each([
    { lockMode: 'COMPLIANCE', retainDays: 30 },
    { lockMode: 'GOVERNANCE', retainDays: 30 },
    { legalHold: true },
  ])('with %o survives every command', async (lock) => {
    const state = bucketWith(lock)
    const bucket = { place: place('/b'), recursive: true }
    expect(() => state.run({ type: 'remove', ...bucket, by: BY })).toThrow('object lock')
    const rename = { from: place('/b/f'), to: place('/g'), into: false, by: BY }
    expect(() => state.run({ type: 'rename', ...rename })).toThrow('object lock')
    const unlocking = { place: place('/b'), name: S3_LOCK_ATTRIBUTE }
    expect(() => state.run({ type: 'setUserAttribute', ...unlocking })).toThrow('object lock')
    state.run({ type: 'setExpiry', place: place('/b'), ttlMs: 1 })
    state.timeMs += 1000
    state.run({ type: 'expire', entries: [{ directoryId: 1, name: 'b' }] })
    expect(statEntry(state, place('/b/f')).kind).toBe('file')

    // Without an author and an undo window, other files are dropped at once.
    state.run({ type: 'setUndoWindow', windowMs: 0 })
    putText(state, '/b/f', 'locked')
    state.run({ type: 'remove', place: place('/b/f'), recursive: false })
    const versions = (await versionsAt(state, place('/b/f'), { limit: 9 })).map((one) => one.number)
    expect(versions).toHaveLength(1)
    const drop = { type: 'dropVersions', versions, expiredOnly: false } as const
    expect(state.run(drop).dropped).toBe(0)
    const purge = {
      type: 'purge',
      fileId: fileId('locked'),
      entries: [],
      versions,
      by: BY,
    } as const
    expect(() => state.run(purge)).toThrow('object lock')
    const elsewhere = [{ past: versions[0]!, place: place('/g') }]
    state.run({ type: 'restore', items: elsewhere, by: BY })
    expect(await versionsAt(state, place('/b/f'), { limit: 9 })).toHaveLength(1)
    expect(isStored(state)).toBe(true)

    state.timeMs += 30 * DAY_MS
    if (lock.legalHold) {
      expect(state.run(drop).dropped).toBe(0)
      describeObject(state, {}, { past: versions[0] })
    }
    expect(state.run(drop).dropped).toBe(1)
    expect(isStored(state)).toBe(false)
    checkLedger(state)
  })

  test('stays in its bucket if it was stored and removed after the bucket was found empty', () => {
    const state = bucketWith({ legalHold: true })
    const { ctimeNs: emptySinceNs } = statEntry(state, place('/b'))
    state.run({ type: 'remove', place: place('/b/f'), recursive: false, by: BY })
    const removal = { type: 'remove', place: place('/b'), recursive: false, by: BY } as const
    expect(state.refusal({ ...removal, emptySinceNs })).toBe('PERMISSION_DENIED')
  })

  test('can have its lock extended, but shortened only in GOVERNANCE mode', () => {
    const state = bucketWith({ lockMode: 'COMPLIANCE', retainDays: 30 })
    const compliance = (retainDays: number) => ({ lockMode: 'COMPLIANCE', retainDays })
    const governance = (retainDays: number) => ({ lockMode: 'GOVERNANCE', retainDays })
    const bypass = { mayShorten: true }
    expect(() => describeObject(state, compliance(29), bypass)).toThrow('object lock')
    expect(() => describeObject(state, governance(40), bypass)).toThrow('object lock')
    expect(() => describeObject(state, {}, bypass)).toThrow('object lock')
    describeObject(state, compliance(31))

    const other = bucketWith(governance(30))
    expect(() => describeObject(other, governance(29))).toThrow('object lock')
    describeObject(other, governance(29), bypass)
    expect(() => describeObject(other, compliance(30))).toThrow('object lock')
    describeObject(other, compliance(30), bypass)
  })
})
