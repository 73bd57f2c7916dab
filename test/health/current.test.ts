/** How facts and reports are merged into one list. */
import { expect, test } from 'vitest'
import { completeCommands } from '../../src/base/index.js'
import {
  alertOf,
  currentProblems,
  type Fact,
  isListed,
  NEVER,
  PROBLEM_KINDS,
  ProblemSources,
  textOn,
} from '../../src/health/index.js'
import { decodeReports, encodeReports } from '../../src/metadata/members/index.js'
import { listedBy, placeOf, problemsOf } from '../support/problems.js'

const cause = { message: 'it is broken', hint: 'stop it; then run: dps-node verify --repair' }
const worker = (subject: string): Fact => ({ code: 'worker-failing', subject, cause })

/** Returns the list on nas, given the facts of each member. */
function onNas({ nas: facts = [], ...others }: Record<string, Fact[]>) {
  const reports = new Map(Object.entries(others).map(([id, each]) => [id, problemsOf(each, id)]))
  return currentProblems({ self: 'nas', facts, reports, placeOf }).filter(isListed)
}

test('the table refers only to its own codes, and no kind can hide or delay itself', () => {
  const visit = (code: string, path: string[]) => {
    expect(PROBLEM_KINDS.has(code) && !path.includes(code), `${path} ${code}`).toBe(true)
    const { supersededBy, supersededAnywhereBy, notifiedWith } = PROBLEM_KINDS.get(code)!
    for (const next of [...supersededBy, ...supersededAnywhereBy, ...notifiedWith])
      visit(next, [...path, code])
  }
  for (const [code, { severity, delayMs, failsHealth }] of PROBLEM_KINDS) {
    visit(code, [])
    if (severity === 'advice') expect([delayMs, failsHealth]).toEqual([NEVER, false])
  }
})

test('a missing disk is one problem, with a stable id', () => {
  const disk = { subject: 'd1', disk: '/a' }
  const listed = onNas({
    nas: [
      { code: 'copies-missing', isAtRisk: true },
      { code: 'no-redundancy', unit: 'disk', reason: 'copies' },
      { code: 'disk-unavailable', member: 'nas', name: 'nas', ...disk },
      { code: 'disk-missing', cause, ...disk },
    ],
    'nas:/b': [worker('garbage-collection')],
  })
  expect(listed).toMatchObject([{ code: 'disk-missing', id: 'disk/d1/nas' }])
})

test('a cause hides only the failure of its own worker, on its own member', () => {
  const listed = onNas({
    nas: [{ code: 'purge-stuck', subject: 'purge', cause }, worker('purge'), worker('scrub')],
    attic: [worker('purge')],
  })
  expect(listed.map(({ id }) => id)).toEqual([
    'purge-stuck/nas',
    'worker-failing/scrub/nas',
    'worker-failing/purge/attic',
  ])
})

test("a disk's problem fails its machine's health, and another machine's is only listed", () => {
  const facts: Fact[] = [{ code: 'replica-stopped', cause }]
  const [ofDisk, ofAttic] = onNas({ 'nas:/a': facts, attic: facts })
  expect([ofDisk, ofAttic]).toMatchObject([
    { failsHealth: true, disk: '/a', audience: 'readers' },
    { failsHealth: false, audience: 'readers' },
  ])
  expect(textOn('nas', ofDisk!).message).toBe('on the disk holding /a, it is broken')
  expect(alertOf(ofDisk!)).toMatchObject({ message: 'On nas (disk /a), it is broken', node: 'nas' })
  const form = { program: 'dps-node', nodeFlag: ' --data-dir /of-nas' }
  expect(completeCommands(textOn('nas', ofDisk!).hint, form)).toContain('/of-nas')
  expect(completeCommands(textOn('nas', ofAttic!).hint, form)).toBe(
    'on attic, stop it; on attic, then run: dps-node verify --repair',
  )
})

test('a problem of a newer version is shown, to admins if its audience is unknown', () => {
  const [known] = problemsOf([{ code: 'meta-corrupt', cause }], 'attic')
  const reports = new Map([['attic', [{ ...known!, code: 'new', severity: 'x', audience: 'x' }]]])
  expect(currentProblems({ self: 'nas', facts: [], reports, placeOf })).toMatchObject([
    { code: 'new', message: 'it is broken', severity: 'warning', audience: 'admins' },
  ])
})

test('a source that throws makes the health unknown, and the others still report', () => {
  const sources = new ProblemSources()
  sources.register(() => expect.unreachable())
  sources.register(() => [{ code: 'gc-halted', cause }])
  expect(listedBy(sources)).toMatchObject([
    { code: 'gc-halted' },
    { code: 'check-failed', failsHealth: true },
  ])
})

test.for([1, 30, 200])('the reports of %i members fit in a message, and count omissions', (n) => {
  const long = { message: 'é'.repeat(5_000), hint: `run: dps-node rm ${'/a'.repeat(900)}` }
  const problems = problemsOf(Array(20).fill({ code: 'gc-halted', cause: long }))
  const health = { problems, omitted: 0, claims: [] }
  const bytes = encodeReports(Array(n).fill({ peerId: 'nas', health }))
  expect(bytes.length).toBeLessThan(63 * 1024)
  for (const { health } of decodeReports(bytes)) {
    expect(health!.problems.length + health!.omitted).toBe(20)
    for (const { hint } of health!.problems) expect(hint).not.toContain('rm')
  }
})
