/**
 * Applies the most expensive commands that the limits allow, for `command-memory.test.ts`, which
 * runs this with a small heap. Prints how many changes each command has made.
 */
import { type Command, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import { ROOT_DIRECTORY, statEntry } from '../../src/metadata/index.js'
import { putItemBytesMax } from '../../src/metadata/namespace/commands/items.js'
import * as limits from '../../src/metadata/namespace/limits.js'
import { apply } from '../../src/metadata/state-machine/apply.js'
import { ChangeFeed } from '../../src/metadata/state-machine/feed.js'
import { encodeState } from '../../src/metadata/state-machine/state-codec.js'
import { StateValue } from '../../src/metadata/state-machine/state-value.js'
import { affectedGrants, tooManyGrants } from '../../src/metadata/users/index.js'
import * as wire from '../../src/wire/state/messages.js'
import type { PutItem } from '../../src/wire/state/types.js'

const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
const by = 'me'
/** The longest name. With one character beyond Latin-1, a path takes two bytes per character. */
const LONG = `€${'e'.repeat(limits.NAME_BYTES_MAX - 3)}`
const TOP = { directoryId: ROOT_DIRECTORY, names: ['top'] }

const times = <T>(length: number, make: (at: number) => T) =>
  Array.from({ length }, (_, at) => make(at))
const at = (directoryId: number, ...names: string[]) => ({ directoryId, names })
const folder = (place: PutItem['place']): PutItem => ({
  place,
  content: { kind: 'directory', restore: false },
  attributes,
  parents: true,
})
const link = (place: PutItem['place']): PutItem => ({
  place,
  content: { kind: 'symlink', target: 'x' },
  attributes,
  ttlMs: 1,
})

/** A replica's state and change feed. The values are kept as text, which takes the least memory. */
class Replica {
  readonly #rows = new Map<string, string>()
  readonly #feed = new ChangeFeed()
  #index = 0
  caller: Uint8Array | undefined

  constructor() {
    this.#feed.restart({ clusterId: 'c', index: 0 })
  }

  get(key: string): StateValue | undefined {
    const text = this.#rows.get(key)
    return text === undefined ? undefined : StateValue.ofBytes(Buffer.from(text, 'latin1'))
  }

  /** Returns the number of changes that the command has made. */
  run(command: Command): number {
    const index = ++this.#index
    const { caller } = this
    const proposal = { ...encodeCommand(command), session: 0, seq: 0, lowest: 0, caller }
    const logged = { index, term: 1, voters: [], timeMs: index * 10, proposal }
    const { writes, changes } = apply(this, logged, handlerOf)
    this.#feed.add(changes)
    for (const [key, { value }] of writes) {
      if (value === undefined) this.#rows.delete(key)
      else this.#rows.set(key, Buffer.from(value.bytes).toString('latin1'))
    }
    return changes.length
  }

  put(items: PutItem[]): number {
    return this.run({ type: 'put', items, closes: false, by })
  }

  /** Builds `/top/NAME/NAME/…` by moves, which are cheap, and returns the deepest folder's id. */
  chain(name: string): number {
    const names = (top: string) => at(ROOT_DIRECTORY, top, ...times(30, () => name))
    this.put([folder(names('top'))])
    const bottom = statEntry(this as never, names('top')).directoryId!
    for (let depth = 62; depth < limits.DEPTH_MAX; depth += 31) {
      this.put([folder(names('next'))])
      const to = at(ROOT_DIRECTORY, ...names('next').names, name)
      this.run({ type: 'rename', from: TOP, to, into: false })
      this.run({ type: 'rename', from: at(ROOT_DIRECTORY, 'next'), to: TOP, into: false })
    }
    return bottom
  }

  /** Runs the following commands as a user who has only `/top`. */
  asUser(): this {
    this.put([folder(TOP)])
    this.run({ type: 'setUser', name: 'mira', isNew: true, role: 'writer', paths: ['/top'] })
    const user = { kind: 'user', id: 'mira', version: this.#index } as const
    this.caller = encodeState(wire.Caller, { ...user, needs: 'write', skipsPathCheck: false })
    return this
  }
}

const deepPath = (name: string, depth: number) =>
  at(ROOT_DIRECTORY, 'top', ...times(depth, () => name))

/** Returns as many of the items as fit into one command. */
function batch(make: (at: number) => PutItem): PutItem[] {
  let bytes = 0
  return times(limits.PUT_ITEMS_MAX, make).filter((item) => {
    bytes += putItemBytesMax(item)
    return bytes <= limits.PUT_BYTES_MAX
  })
}

function inDeepFolder(name: string): Record<string, number> {
  const replica = new Replica()
  const bottom = replica.chain(name)
  const links = times(limits.PUT_ITEMS_MAX, (n) => link(at(bottom, `${n}`)))
  const some = <T>(make: (n: number) => T) => times(limits.COPY_ITEMS_MAX, make)
  const copies = some((n) => ({ from: at(bottom, '0'), to: at(bottom, `copy ${n}`) }))
  const entries = some((n) => ({ directoryId: bottom, name: `${n}` }))
  const versions = times(limits.PAST_VERSIONS_MAX, (n) => ({ past: n + 1 }))
  return {
    put: replica.put(links),
    'put again': replica.put(links),
    'refused put': replica.put(links.map((item) => ({ ...item, expected: 1 }))),
    copy: replica.run({ type: 'copy', items: copies, by }),
    expire: replica.run({ type: 'expire', entries }),
    restore: replica.run({ type: 'restore', items: versions, by }),
    move: replica.run({ type: 'rename', from: at(bottom, '0'), to: at(bottom, 'z'), into: false }),
    remove: replica.run({ type: 'remove', place: TOP, recursive: true, by }),
  }
}

/** Moves or removes a folder that has as many tokens as proposers allow. Returns their number. */
function withTokens(name: string, paths: number, isMoved: boolean): number {
  const replica = new Replica()
  const to = at(ROOT_DIRECTORY, 'moved')
  replica.put([folder(TOP)])
  let tokens = 0
  const command = isMoved
    ? ({ type: 'rename', from: TOP, to, into: false } as const)
    : ({ type: 'remove', place: TOP, recursive: true } as const)
  const isRefused = () => tooManyGrants(replica, affectedGrants(replica, command)!)
  while (tokens === 0 || tokens % 25 > 0 || !isRefused()) {
    const id = `${tokens++}`.padStart(8, '0')
    const own = times(paths, (n) => `/top/${id}-${n}${`/${name}`.repeat(6)}`)
    const rest = { user: '', label: '', parent: '', ttlMs: 0, secretHash: new Uint8Array(32) }
    replica.run({ type: 'createToken', id, role: 'reader', paths: own, ...rest })
    if (tokens > 10_000) throw new Error('the change was never refused')
  }
  return replica.run(command) && tokens
}

const CASES: Record<string, () => unknown> = {
  'deep path of a user': () => new Replica().asUser().put([folder(deepPath('e', 500))]),
  'too deep a path of a user': () => new Replica().asUser().put([folder(deepPath('e', 1000))]),
  'deep path of long names': () => new Replica().put([folder(deepPath(LONG, 1000))]),
  'too deep a path': () => new Replica().put([folder(deepPath('e', limits.NAMES_MAX - 1))]),
  'many paths': () =>
    new Replica().put(batch((n) => folder(at(ROOT_DIRECTORY, `${n}`, ...times(32, () => 'e'))))),
  'move with tokens': () => withTokens('e', 64, true),
  'move with tokens of long names': () => withTokens(LONG, 8, true),
  'deep folder': () => {
    const replica = new Replica()
    const bottom = replica.chain('e'.repeat(limits.NAME_CHARS_PER_LOOKUP - 1))
    return replica.put(times(limits.PUT_ITEMS_MAX, (n) => link(at(bottom, `${n}`))))
  },
  'deep folder of long names': () => inDeepFolder(LONG),
}

console.log(JSON.stringify(CASES[process.argv[2]!]!()))
