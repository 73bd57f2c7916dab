/** Which nodes get the copies of an extent. */
import { describe, expect, test } from 'vitest'
import type { CopyMember } from '../../src/healing/copies/members.js'
import { betterHolders } from '../../src/healing/copies/plan.js'
import { spareTakers } from '../../src/healing/copies/spare-plan.js'
import type { GroupHolder } from '../../src/metadata/index.js'
import { layoutOf } from '../../src/placement/index.js'
import { member } from './copies-support.js'

const STATES = { '+': 'confirmed', '?': 'pending', '-': 'leaving' } as const

/**
 * Plans with a short notation. Members: `a` works, `a*` doesn't answer, `a!` has been away for too
 * long, `a-` works and must leave, `a#` is full. Capital letters are part-time nodes. Holders: `a+`
 * is confirmed, `a?` pending, `a-` leaving, and `a~` confirmed but lacks files.
 */
function plan(members: string, holders: string, copies = 3): string | undefined {
  const all = new Map<string, CopyMember>()
  for (const word of members.split(' ')) {
    const [peerId, mark] = [word[0]!, word[1]]
    const facts = {
      answers: mark !== '*',
      keeps: mark !== '!' && mark !== '-',
      takes: mark === undefined || mark === '#',
      freeBytes: mark === '#' ? 0 : 1e12,
      leaves: mark === '-',
      kind: peerId < 'a' ? ('part-time' as const) : ('full-time' as const),
    }
    all.set(peerId, member(peerId, facts))
  }
  const now = holders.split(' ').map((word): GroupHolder => {
    const mark = word[1] as keyof typeof STATES | '~'
    const state = mark === '~' ? 'confirmed' : STATES[mark]
    return { peerId: word[0]!, state, isComplete: mark !== '~' }
  })
  const open = [...all.values()].filter(({ takes, kind }) => takes && kind === 'full-time')
  const disks = open.map(({ peerId, ...disk }) => ({ id: peerId, node: peerId, ...disk }))
  const layout = layoutOf(disks, { shards: copies, needed: 1 })
  const takers = spareTakers([], all)
  return betterHolders(now, { members: all, layout, takers, copies }, 1)?.sort().join('')
}

describe('copies: the plan for an extent', () => {
  const cases: [what: string, members: string, holders: string, expected: string | undefined][] = [
    ['one copy becomes three', 'a b c', 'a+', 'abc'],
    ['there is one copy for each node while there are fewer', 'a b', 'a+', 'ab'],
    ['a node that is alone changes nothing', 'a', 'a+', undefined],
    ['three copies are enough', 'a b c d', 'a+ b+ c+', undefined],
    ['what is on its way counts', 'a b c d', 'a+ b? c?', undefined],
    ['a node that is briefly offline is waited for', 'a b c* d', 'a+ b+ c+', undefined],
    ['a node that is lost is replaced', 'a b c! d', 'a+ b+ c+', 'abd'],
    ['it keeps its place while there is no other node', 'a b c!', 'a+ b+ c+', undefined],
    ['a removed node is replaced', 'a b d', 'a+ b+ c+', 'abd'],
    ['a removed node is forgotten if there is no other', 'a b', 'a+ b+ c+', 'ab'],
    ['a move in progress continues', 'a b c d', 'a+ b+ c- d?', undefined],
    ['it is taken back if the new holder is silent', 'a b c d*', 'a+ b+ c- d?', 'abc'],
    ['or full', 'a b c d#', 'a+ b+ c- d?', 'abc'],
    ['or if another copy is in danger', 'a* b c d', 'a+ b+ c- d?', 'abc'],
    ['nothing changes while nobody can send the bytes', 'a* b c', 'a+', undefined],
    ['a pending holder has no bytes to send', 'a* b c d', 'a+ b? c?', undefined],
    ['a lost pending holder is replaced', 'a b c! d', 'a+ b+ c?', 'abd'],
    ['a full node that lacks the bytes is replaced', 'a b c# d', 'a+ b+ c?', 'abd'],
    ['it keeps its place while no other node has room', 'a b c# d#', 'a+ b+ c?', undefined],
    ['a copy on a full node counts', 'a b c# d', 'a+ b+ c+', undefined],
    ['a node that leaves is replaced', 'a- b c d', 'a+ b+ c+', 'bcd'],
    ['it leaves if the others have all copies that they can have', 'a- b c', 'a+ b+ c+', 'bc'],
    [
      'it stays while the others could have more copies, but have no free space',
      'a- b c d*',
      'a+ b+ c+',
      undefined,
    ],
    ['it stays while the others are silent', 'a- b* c* d*', 'a+ b+ c+ d+', undefined],
    ['nothing changes if there is no other node', 'a-', 'a+', undefined],
    ['a copy too many is released', 'a b c d', 'a+ b+ c+ d+', 'abc'],
    ['a silent copy too many is released', 'a b c* d', 'a+ b+ c+ d+', 'abd'],
    ['a part-time node gets an extra copy', 'a b c P', 'a+ b+ c+', 'Pabc'],
    ['each spare with enough room gets one', 'a b c P Q', 'P+ a+ b+ c+', 'PQabc'],
    ['a spare that sleeps keeps the files that it has', 'a P*', 'a+ P~', undefined],
    ['nobody waits for a spare that is full', 'a b c d P#', 'a+ b+ c+ d- P?', 'abc'],
    ['an extra copy replaces no other', 'a b c P', 'a+ b+ P+', 'Pabc'],
    ['a part-time node that sleeps keeps its copy', 'a b c P*', 'a+ b+ c+ P+', undefined],
    ['nobody waits for a part-time node that sleeps', 'a b c d P*', 'a+ b+ c+ d- P?', 'abc'],
    ['a file that only a part-time node has is copied from there', 'a b* P', 'P+', 'Pa'],
    ['no copy is released while another lacks files', 'a b c d', 'a+ b+ c~ d~', undefined],
  ]
  test.each(cases)('%s', (_what, members, holders, expected) => {
    expect(plan(members, holders)).toBe(expected)
  })
})
