/** The random arguments of one call. With the same seed, they mean the same in both clusters. */
import { seededRandom } from '../support/data.js'
import {
  CONTENTS,
  FILE_NAMES,
  LEADING_FOLDERS,
  OTHER_FOLDERS,
  OWN_FOLDERS,
  PHOTOS,
  PINS,
  type Role,
  SECRET_NAMES,
  type World,
} from './world.js'

/** Well-formed, and in use in neither cluster. */
const UNUSED: Record<string, string | number> = {
  id: '0123456789abcdef',
  login: '0123456789abcdef',
  lock: '<urn:uuid:00000000-0000-4000-8000-000000000000>',
  parts: `/keys/a.txt ${'0'.repeat(32)}`,
  upload: '/v1/uploads/unused',
  versionId: '/keys/a.txt null',
}
const UNUSED_NUMBER = 987_654_321
const TRICKS = [
  '/home/../away',
  '//zoo',
  '/team/ann/../anna',
  's3://team/anna',
  '/pail/bob',
  '/fresher',
]

export class Draw {
  /** A plain call tries to succeed: it stays inside of the user's folders, and has few options. */
  readonly isPlain: boolean
  readonly who: Role | 'guest'
  /** The ids that were drawn. Errors repeat them. */
  readonly ids: string[] = []
  readonly #random: () => number

  constructor(
    readonly world: World,
    seed: number,
    /** The CIDs of some contents. */
    readonly cids: readonly string[],
    isPlain: boolean,
  ) {
    this.#random = seededRandom(seed)
    this.isPlain = isPlain
    this.who = isPlain
      ? 'writer'
      : this.one(['writer', 'writer', 'writer', 'reader', 'reader', 'guest'])
  }

  one<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)]!
  }

  chance(share: number): boolean {
    return this.#random() < share
  }

  /** Whether to give an option. */
  option(share = 0.3): boolean {
    return this.chance(this.isPlain ? share / 4 : share)
  }

  name(): string {
    if (this.isPlain) return this.one([...FILE_NAMES, 'a.txt', 'b.txt', 'new'])
    return this.one([...FILE_NAMES, ...SECRET_NAMES, 'sub', 'new', 'ann', 'team'])
  }

  folder(): string {
    if (this.isPlain || this.chance(0.4)) return this.one(OWN_FOLDERS)
    return this.one(this.one([LEADING_FOLDERS, LEADING_FOLDERS, OTHER_FOLDERS, TRICKS]))
  }

  /**
   * A folder to look into. Those that lead to the user's are the most telling, because their
   * entries are mixed.
   */
  listedFolder(): string {
    return !this.isPlain && this.chance(0.6) ? this.one(LEADING_FOLDERS) : this.folder()
  }

  path(): string {
    const folder = !this.isPlain && this.chance(0.4) ? this.one(OWN_FOLDERS) : this.folder()
    if (this.chance(this.isPlain ? 0.1 : 0.35)) return folder
    return `${folder === '/' ? '' : folder}/${this.name()}`
  }

  photo(): string {
    if (this.isPlain) return PHOTOS[0]!
    return this.chance(0.8) ? this.one(PHOTOS) : this.path()
  }

  /** A path as it is in an address: a bucket looks like a folder. */
  urlPath(path = this.path()): string {
    return path.replace('s3:/', '').replaceAll('/../', '/..%2F')
  }

  /** A text at which a listing or a search may begin. */
  word(): string {
    const name = this.one([
      this.name(),
      this.one(OTHER_FOLDERS).split('/').at(-1)!,
      'anna/a',
      'ann/a',
    ])
    return this.chance(0.5) ? name : name.slice(0, this.one([1, 2, 3]))
  }

  content(): Buffer {
    return this.one(this.one([CONTENTS, PINS]))
  }

  /** A value that the user was told, mostly a recent one. */
  told(kind: string): string | number {
    const values = this.world.told.of(kind)
    const value =
      this.one(values.slice(-this.one(this.isPlain ? [1, 1, 3] : [1, 3, 10, 1000]))) ??
      UNUSED[kind] ??
      UNUSED_NUMBER
    return this.#note(value)
  }

  height(): string | number {
    return this.one(this.world.told.of('height'))
  }

  /**
   * Like {@link told}, or a value that exists outside of the user's folders in one cluster, and not
   * in the other.
   */
  id(kind: string): string | number {
    if (this.isPlain || this.chance(0.6)) return this.told(kind)
    const hidden = this.one(this.world.hidden.of(kind))
    const isHit = this.one([0, 1]) === this.world.side
    return this.#note((isHit ? hidden : undefined) ?? UNUSED[kind] ?? UNUSED_NUMBER)
  }

  /**
   * The headers that say who calls. A guest shows the secret of a link.
   *
   * @param sessionShare a session can't use the open files of a token, so most calls have the token
   */
  credentials(sessionShare = this.isPlain ? 0 : 0.25): Record<string, string> {
    const { logins, url } = this.world
    const hasSession = this.chance(sessionShare)
    if (this.who === 'guest' || !hasSession) return { authorization: `Bearer ${this.token()}` }
    return { ...logins[this.who].session, origin: url }
  }

  token(): string {
    const { logins, links } = this.world
    return this.who === 'guest' ? this.one([links.view, links.drop]) : logins[this.who].token
  }

  #note(value: string | number): string | number {
    if (typeof value === 'string') this.ids.push(value.split(' ').at(-1)!.replace(/[<>]/g, ''))
    return value
  }
}
