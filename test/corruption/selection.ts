/**
 * Turns a fixed selection of faults into tests.
 *
 * The selection must never contain an input on which LevelDB itself aborts. So a table is only
 * deleted, or gets a flipped bit inside the bytes of a chunk. Logs and MANIFEST may get any fault,
 * because LevelDB checks the CRC of their records before it parses them.
 */
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { seededRandom } from '../support/data.js'
import { ensureBuilt } from '../support/processes.js'
import { PATIENCE_MS, tempDir } from '../support/temp.js'
import { drawFault, type Fault, type FaultType, kindsIn, recordsIn } from './faults.js'
import { type Setup, type Stop, type Template, templatesIn } from './template.js'
import { runTrial } from './trial.js'

type Choice = readonly [stop: Stop, type: FaultType | 'flip a bit of a chunk in', kind: string]

/** Defines a control and a test for each choice. They share one pair of templates. */
export function testSelection(setup: Setup, choices: readonly Choice[]): void {
  const onLinux = test.runIf(process.platform === 'linux')
  let templates: Record<Stop, Template>
  beforeAll(async () => {
    if (process.platform !== 'linux') return
    ensureBuilt()
    templates = await templatesIn(tempDir(), setup)
  }, 600_000)

  const check = async (template: Template, fault?: Fault) => {
    const trial = { template, victim: 0, fault, salvages: setup === 'single' }
    const { failure, notes } = await runTrial(trial, join(tempDir(), 'trial'), 2 * PATIENCE_MS)
    expect(failure, JSON.stringify({ fault, notes })).toBeUndefined()
  }
  onLinux(`corruption, ${setup}: without a fault, no recovery is needed`, () =>
    check(templates.kill),
  )
  for (const [stop, type, kind] of choices) {
    onLinux(`corruption, ${setup}: the drive survives: ${stop} stop, ${type} ${kind}`, () =>
      check(templates[stop], harmlessFault(templates[stop], type, kind)),
    )
  }
}

function harmlessFault(template: Template, type: Choice[1], kind: string): Fault {
  const files = kindsIn(template, 0).get(kind)
  if (files === undefined) throw new Error(`the template has no file of the kind ${kind}`)
  if (type !== 'flip a bit of a chunk in') {
    if (/\.(ldb|unchecked)$/.test(kind) && type !== 'delete')
      throw new Error('a table may only be deleted, or get a flipped bit in a chunk')
    return drawFault(type, files, seededRandom(1))!
  }
  for (const { path } of files) {
    const record = recordsIn(join(template.folder, 'n0', path), template.contents).find(
      ({ content, from, to }) => content.kind === 'file' && to - from > 10_000,
    )
    if (record) return { type: 'flip', path, from: record.to - 100, to: record.to - 99, bit: 0 }
  }
  throw new Error(`no file of the kind ${kind} has a chunk`)
}
