/** The stars (favourites) of each person, and the command that changes them. Pure. */
import { DpsError } from '../../base/index.js'
import {
  COMMAND_NUMBERS,
  type Credential,
  checkLayout,
  defineCommand,
  type Getter,
  type KeyText,
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  packed,
  type RecordCodec,
  readMessage,
  readRecord,
  textBytesMax,
} from '../machine/index.js'
import type { EntryName, NamespaceId } from '../namespace/index.js'
import { readToken } from './records.js'

/** The stars of a person are one record, which each change writes anew, and which no quota counts. */
const STARS_MAX = 1000
const NAMES_BYTES_MAX = 100_000
const LAYOUT = 1

/** An entry, and where it was when it got the star: the state has no index of files that have never moved. */
export interface Star extends EntryName {
  readonly id: NamespaceId
  readonly isDirectory: boolean
}

function writeList(into: PackedWriter, stars: readonly Star[]): void {
  into.length(stars.length)
  for (const { id, isDirectory, directoryId, name } of stars) {
    into.u64(id)
    into.u8(isDirectory ? 1 : 0)
    into.u64(directoryId)
    into.text(name)
  }
}

function readList(from: PackedReader): Star[] {
  return Array.from({ length: from.length(STARS_MAX) }, () => ({
    id: from.u64(),
    isDirectory: from.u8() === 1,
    directoryId: from.u64(),
    name: from.text(),
  }))
}

export const STARS: RecordCodec<readonly Star[]> = {
  encode: (stars, into) => {
    into.u8(LAYOUT)
    writeList(into, stars)
  },
  decode: (bytes) =>
    readRecord('stars', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return readList(from)
    }),
  bytesMax: (stars) => stars.reduce((sum, { name }) => sum + 17 + textBytesMax(name), 5),
}

export function starsKey(person: string): KeyText {
  return keyOf(PREFIX.stars, person)
}

/** The name of the user behind a caller, or '' for the owner. Undefined for keys, links, and tokens without a user. */
export function personOf(state: Getter, caller: Credential | undefined): string | undefined {
  if (caller === undefined) return ''
  if (caller.kind === 'user') return caller.id
  const token = caller.kind === 'token' ? readToken(state, caller.id) : undefined
  return token?.user && !token.share ? token.user : undefined
}

export function readStars(state: Getter, person: string): readonly Star[] {
  return state.get(starsKey(person))?.record(STARS) ?? []
}

export function starsFit(stars: readonly Star[]): boolean {
  const namesBytes = stars.reduce((sum, { name }) => sum + Buffer.byteLength(name), 0)
  return stars.length <= STARS_MAX && namesBytes <= NAMES_BYTES_MAX
}

/** @throws RESOURCE_EXHAUSTED */
export function checkStarsFit(stars: readonly Star[]): void {
  if (starsFit(stars)) return
  throw new DpsError(
    'RESOURCE_EXHAUSTED',
    `you can have ${STARS_MAX} stars, or fewer with very long names`,
    { hint: 'remove some stars first' },
  )
}

export interface SetStarsCommand {
  type: 'setStars'
  added: readonly Star[]
  /** Unknown ids are ignored. */
  removed: readonly NamespaceId[]
}

/** Changes the stars of its caller. Idempotent. A star grants nothing: rights are checked when stars are listed. */
export const setStars = defineCommand<SetStarsCommand, Record<never, never>>({
  type: 'setStars',
  tag: COMMAND_NUMBERS.setStars,
  encode: ({ added, removed }) =>
    packed((into) => {
      writeList(into, added)
      into.length(removed.length)
      for (const id of removed) into.u64(id)
    }),
  decode: (bytes) =>
    readMessage('set stars', bytes, (from) => ({
      type: 'setStars',
      added: readList(from),
      removed: Array.from({ length: from.length(STARS_MAX) }, () => from.u64()),
    })),
  apply: ({ view, caller }, { added, removed }) => {
    const person = personOf(view, caller)
    if (person === undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'stars belong to people, and this token has no user',
        { hint: 'log in, or use a token of a user' },
      )
    }
    const byId = new Map(readStars(view, person).map((star) => [star.id, star]))
    for (const id of removed) byId.delete(id)
    for (const star of added) byId.set(star.id, star)
    const stars = [...byId.values()]
    checkStarsFit(stars)
    if (stars.length === 0) view.delete(starsKey(person))
    else view.putRecord(starsKey(person), stars, STARS)
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
