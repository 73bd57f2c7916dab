/**
 * Released commands do what they did, byte for byte: a log may be replayed years later, and members
 * of two versions must reach the same state. The recorded logs have every command and every kind of
 * record.
 */
import { expect, test } from 'vitest'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { decodeEntry, decodeOutcome } from '../../src/metadata/state-machine/codec.js'
import { PREFIX } from '../../src/metadata/state-machine/index.js'
import { COVERAGE } from '../../src/vault/format/coverage.js'
import { ADVICE, fixtureNames, IS_RECORDING, readLines, recordLines } from './fixtures.js'
import { LoggedMachine, type LogLine } from './logged-machine.js'
import { runEveryCommand } from './record-log.js'

/** The commands, in each of their versions, and the kinds of records that no recorded log has. */
function lacking(): string[] {
  const lines = fixtureNames('log').flatMap(readLines<LogLine>)
  const done = lines
    .filter(({ outcome }) => decodeOutcome(Buffer.from(outcome, 'hex')).status === 'done')
    .map(({ entry }) => decodeEntry(Buffer.from(entry, 'hex')).proposal)
  const commands = COMMANDS.flatMap(({ type, tag, version: newest = 1 }) =>
    Array.from({ length: newest }, (_, at) => at + 1)
      .filter((version) => !done.some((each) => each.tag === tag && each.version === version))
      .map((version) => `command ${type} in version ${version}`),
  )
  const keys = lines.flatMap(({ rows }) => Object.keys(rows))
  // test/vault/coverage.test.ts checks that COVERAGE names every kind.
  const kinds = Object.keys(COVERAGE).filter((kind) => {
    const prefix: string | undefined = PREFIX[kind as keyof typeof PREFIX]
    return !keys.some((key) => (prefix === undefined ? key === kind : key.startsWith(prefix)))
  })
  return [...commands, ...kinds.map((kind) => `record ${kind}`)]
}

test.runIf(IS_RECORDING)('format: records a log, if something is in none', async () => {
  if (lacking().length > 0) recordLines('log', await runEveryCommand())
})

test('format: every command and record type appears in a recorded log', () => {
  expect(lacking(), 'add it to record-log.ts, and run: npm run record-format').toEqual([])
})

test.each(fixtureNames('log'))(
  'format: %s produces the same records and responses',
  async (name) => {
    const machine = await LoggedMachine.open()
    for (const [at, { command, entry, ...recorded }] of readLines<LogLine>(name).entries()) {
      const applied = await machine.apply(new Uint8Array(Buffer.from(entry, 'hex')))
      expect(applied, `line ${at + 1}, ${command}: ${ADVICE}`).toEqual(recorded)
    }
  },
)
