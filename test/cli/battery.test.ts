import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { hasBattery } from '../../src/cli/output/battery.js'
import { fakeNode, tempDir } from './support.js'

test.runIf(process.platform === 'linux')(
  'a UPS or mouse battery is not mistaken for a laptop battery',
  async () => {
    const supplies = await tempDir()
    const add = (name: string, files: Record<string, string>) => {
      mkdirSync(join(supplies, name))
      for (const [file, text] of Object.entries(files))
        writeFileSync(join(supplies, name, file), `${text}\n`)
    }
    add('ups', { type: 'UPS' })
    add('mouse', { type: 'Battery', scope: 'Device' })
    expect(await hasBattery(supplies)).toBe(false)
    expect(await hasBattery(join(supplies, 'missing'))).toBe(false)
    add('BAT0', { type: 'Battery' })
    expect(await hasBattery(supplies)).toBe(true)
  },
)

test('cluster join: a laptop becomes a part-time node only if the user confirms', async () => {
  const kinds: unknown[] = []
  const node = await fakeNode({
    cluster: {
      join: async (_token, { kind } = {}) => {
        kinds.push(kind)
        return { clusterId: 'c9', caughtUp: true, imported: 0, keptAside: '' }
      },
    },
  })
  const join = (answer: string, flags: string[], options = {}) =>
    node.cli(['cluster', 'join', 'dpsjoin1x', ...flags], {
      hasBattery: true,
      stdinTty: true,
      stdin: [Buffer.from(answer)],
      ...options,
    })
  await join('\n', [])
  await join('n\n', [])
  await join('\n', ['--full-time'])
  await join('\n', [], { stdinTty: false })
  await join('\n', [], { hasBattery: false })
  // Ctrl-D accepts nothing.
  await join('', [])
  expect(kinds).toEqual(['part-time', 'full-time', 'full-time', 'full-time', 'full-time'])
})
