/** A real state machine that tells what each entry of its log has changed. */
import type { MetadataMachine } from '../../src/metadata/index.js'
import { encodeMark, showKey } from '../../src/metadata/state-machine/index.js'
import { configurationOf, nodeIdOf } from '../../src/raft/index.js'
import { machineOn } from '../metadata/machine-support.js'
import { newSigner } from '../signed-history/support.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { cleanUp } from '../support/temp.js'
import { hexOf } from './fixtures.js'

/** The only voter. Its key is the same in each run. */
export const VOTER = newSigner(1)

/** Bytes are in hexadecimal digits. */
export interface LogLine {
  /** Only for people. */
  command: string
  entry: string
  outcome: string
  /** The records that have changed, by their keys. A removed one is null. */
  rows: Record<string, string | null>
}

export class LoggedMachine {
  readonly state: MetadataMachine
  readonly #rows = new Map<string, string | null>()
  readonly #written: string[] = []

  private constructor() {
    const boot = configurationOf([nodeIdOf(VOTER.peerId, 1)])
    this.state = machineOn(new MemoryStateStore(), { boot })
    this.state.onApplied((keys) => this.#written.push(...keys))
  }

  static async open(): Promise<LoggedMachine> {
    const machine = new LoggedMachine()
    await machine.state.open(0)
    cleanUp(() => machine.state.close())
    return machine
  }

  async apply(data: Uint8Array): Promise<Pick<LogLine, 'outcome' | 'rows'>> {
    const { state } = this
    const index = state.appliedIndex + 1
    const [outcome] = await state.apply([{ kind: 'command', index, term: 1, data }])
    const rows: LogLine['rows'] = { 'm/state': hexOf(encodeMark(state.mark)) }
    for (const key of this.#written.splice(0)) {
      const value = state.get(key)
      const hex = value === undefined ? null : hexOf(value.bytes)
      if (hex !== (this.#rows.get(key) ?? null)) rows[showKey(key)] = hex
      this.#rows.set(key, hex)
    }
    return { outcome: hexOf(outcome!), rows }
  }
}
