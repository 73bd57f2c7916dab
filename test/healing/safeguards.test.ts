/** The list of what the files lack promises no more than is so. */
import { expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { type SafeguardsInput, safeguardsOf } from '../../src/healing/watch/safeguards.js'

const full = { kind: 'full-time' } as const
const vault = { name: 'v', doubt: '', isOverflow: false, isFolder: false }
const channel = { kind: 'mail', target: 'mira@example.org', isShared: true, problem: '' } as const
const ALL: SafeguardsInput = {
  nodes: [full, full],
  failuresTolerated: 1,
  backups: [vault],
  sealsByItself: true,
  channels: [channel],
}
const overflow = { ...vault, isOverflow: true, doubt: 'It is the overflow.' }
const protectedServer = { nodes: [full], survivesMachine: false }
const withSpare = (ageMs: number): Partial<SafeguardsInput> => ({
  ...protectedServer,
  nodes: [full, { kind: 'part-time' }],
  spares: [{ completeAtMs: 1, message: '' }],
  nowMs: 1 + ageMs,
})

test.each<[string, Partial<SafeguardsInput>, string[]]>([
  ['everything is there', {}, []],
  ['a witness', { nodes: [full, { kind: 'witness' }] }, ['disks missing', 'machine missing']],
  ['protected disks', { ...protectedServer }, ['machine missing']],
  [
    'a failed disk',
    { ...protectedServer, failuresTolerated: 0 },
    ['disks weak', 'machine missing'],
  ],
  ['a spare with a recent copy', withSpare(DAY_MS), []],
  ['a spare with an old copy', withSpare(8 * DAY_MS), ['machine weak']],
  ['a machine without copies', { failuresTolerated: 0 }, ['machine weak']],
  ['no vault', { backups: [] }, ['backup missing']],
  ['only an overflow', { backups: [overflow] }, ['backup missing']],
  ['an overflow and a vault', { backups: [overflow, vault] }, []],
  ['a vault that is behind', { backups: [{ ...vault, doubt: 'Behind.' }] }, ['backup weak']],
  ['no seals', { sealsByItself: false }, ['backup weak']],
  ['no channel', { channels: [] }, ['alerts missing']],
  ['a setting of one node', { channels: [{ ...channel, isShared: false }] }, ['alerts weak']],
  ['a channel that fails', { channels: [{ ...channel, problem: 'no' }] }, ['alerts weak']],
])('safeguards: %s', (_, changes, lacking) => {
  const open = safeguardsOf({ ...ALL, ...changes }).filter(({ state }) => state !== 'done')
  expect(open.map(({ id, state }) => `${id} ${state}`)).toEqual(lacking)
})
