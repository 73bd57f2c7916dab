/** Helpers that create log entries and state machines. */
import { systemTimers } from '../../src/base/index.js'
import { type Command, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import {
  LevelStateStore,
  type MachineInit,
  MetadataMachine,
  ROOT_DIRECTORY,
  type StateStore,
} from '../../src/metadata/index.js'
import { encodeEntry, encodeProposal } from '../../src/metadata/state-machine/codec.js'
import { bytesOfKey, type KeyText } from '../../src/metadata/state-machine/keys.js'
import { silentLog } from '../../src/observability/index.js'
import { configurationOf, type Entry } from '../../src/raft/index.js'

export const BOOT = configurationOf(['m1:1', 'm2:1'])
export const TIME_MS = 1_800_000_000_000

export interface InSession {
  session: number
  seq: number
  lowest?: number
}

/** A log entry with this command. */
export function entryOf(
  index: number,
  command: Command,
  { session, seq, lowest = seq }: InSession = { session: 0, seq: 0, lowest: 0 },
  { term = 1, timeMs = TIME_MS } = {},
): Entry {
  const proposal = encodeProposal({ ...encodeCommand(command), session, seq, lowest })
  return { kind: 'command', index, term, data: encodeEntry(timeMs, proposal) }
}

export function machineOn(
  store: StateStore,
  init: Partial<MachineInit> = {},
  timers = systemTimers,
): MetadataMachine {
  return new MetadataMachine({ store, handlerOf, timers, log: silentLog }, { boot: BOOT, ...init })
}

export const open = { type: 'openSession' } as const

/** Flips a bit of a value in the state of a stopped replica. */
export async function damage(path: string, key: KeyText): Promise<void> {
  const store = new LevelStateStore(path)
  const [generation] = await store.generations()
  const state = await store.open(generation!)
  const value = Uint8Array.from(state.get(bytesOfKey(key))!)
  value[value.length - 1]! ^= 1
  await state.write([{ key: bytesOfKey(key), value }])
  await state.close()
}

/** Puts symlinks into the root directory, with names in the order of their numbers. */
export function putLinks(from: number, count: number, target = 'target'): Command {
  const items = Array.from({ length: count }, (_, at) => ({
    place: { directoryId: ROOT_DIRECTORY, names: [`link-${String(from + at).padStart(6, '0')}`] },
    content: { kind: 'symlink' as const, target },
    attributes: { mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n },
  }))
  return { type: 'put', items, closes: false }
}
