// @module-tag slow
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import ts from 'typescript'
import { describe, expect, onTestFinished, test } from 'vitest'
import { completeHint, type HintContext, optionsIn } from '../../src/cli/output/hints.js'
import { loadSettings } from '../../src/config/index.js'
import { createNode } from '../../src/node/index.js'
import { sources } from '../support/architecture.js'
import { brokenCommands, knownOptions, parsed } from './hint-commands.js'
import { cli, fakeNode, tempDir } from './support.js'

const CID = 'zb2rhYSxw4ZjuzgCnWSt19Q94ERaeFhu9uSqRgjSdx9bsgM6f'

const HERE: HintContext = {
  argv: ['get', 'x', '-o', 'my out'],
  hasOption: (flag) => ['--force', '-o', '--data-dir'].includes(flag),
  nodeFlag: ' --data-dir /srv/a',
  program: 'dps-node',
}

test.each([
  ['with: dps-node mkdir -p /a', 'with: dps-node mkdir -p /a --data-dir /srv/a'],
  ['ls it: dps-node ls "/a"; or not', 'ls it: dps-node ls "/a" --data-dir /srv/a; or not'],
  [`rm it: dps-node rm '/a, or b'`, `rm it: dps-node rm '/a, or b' --data-dir /srv/a`],
  [
    'with: dps-node or dps-node id',
    'with: dps-node --data-dir /srv/a or dps-node id --data-dir /srv/a',
  ],
  // An option is one for the command that failed.
  ['overwrite: --force', `overwrite: dps-node get x -o 'my out' --force --data-dir /srv/a`],
  ['write elsewhere with: -o OUT', 'write elsewhere with: -o OUT'],
  // That command lacks it.
  ['what is here shows with: --stale', undefined],
  ['see: dps-node id; or: --stale', 'see: dps-node id --data-dir /srv/a'],
  ['or so: --stale; see: dps-node id', 'see: dps-node id --data-dir /srv/a'],
  // Run on another machine, has a directory, is no command, needs none.
  ['ask a member: dps-node cluster invite', 'ask a member: dps-node cluster invite'],
  ['on the other node: dps-node id', 'on the other node: dps-node id'],
  ['run on nas: dps-node status', 'run on nas: dps-node status'],
  ['free space, or run there: dps-node gc', 'free space, or run there: dps-node gc'],
  ...['a machine that hosts the drive', 'a member', 'that node'].map((place): [string, string] => {
    const hint = `create one on ${place} with: dps-node device invite --path FOLDER`
    return [hint, hint]
  }),
  ['ask Ann; see: dps-node id', 'ask Ann; see: dps-node id --data-dir /srv/a'],
  // Names of files.
  ['write to: dps-node.txt', 'write to: dps-node.txt'],
  [`write to: '/a: dps-node id'`, `write to: '/a: dps-node id'`],
  ['with: dps-node init --data-dir /srv/b', 'with: dps-node init --data-dir /srv/b'],
  ['use the dps-node version that wrote it', 'use the dps-node version that wrote it'],
  ['see: dps-node get --help', 'see: dps-node get --help'],
])('hints: %s', (hint, expected) => {
  expect(completeHint(hint, HERE)).toBe(expected)
})

test('hints: commands target the remote node that failed', () => {
  const remote = { ...HERE, nodeFlag: ' --node https://nas:4180' }
  expect(completeHint('see: dps-node id', remote)).toBe('see: dps-node id --node https://nas:4180')
  const argv = ['--node', 'https://nas:4180', 'rm', '/a']
  expect(completeHint('remove it: --force', { ...remote, argv })).toBe(
    'remove it: dps-node --node https://nas:4180 rm /a --force',
  )
})

test("hints: commands start with the caller's invocation, even those for another machine", () => {
  const npx = { ...HERE, program: 'npx dps-node' }
  expect(completeHint('start: dps-node', npx)).toBe('start: npx dps-node --data-dir /srv/a')
  expect(completeHint('ask a member: dps-node id', npx)).toBe('ask a member: npx dps-node id')
  expect(completeHint(`undo: dps-node rm '/b: dps-node id' dps-node`, npx)).toBe(
    `undo: npx dps-node rm '/b: dps-node id' dps-node --data-dir /srv/a`,
  )
})

/** Text that may be shown, with `X` for what is filled in. */
function textsOf(file: string, text: string): string[] {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.ES2022, true)
  const texts: string[] = []
  const visit = (node: ts.Node) => {
    if (ts.isStringLiteralLike(node)) texts.push(node.text)
    if (ts.isTemplateExpression(node)) {
      let text = node.head.text
      // A placeholder directly after a word stands for an optional part, so it is left out.
      for (const { literal } of node.templateSpans) {
        text += `${/\w$/.test(text) ? '' : 'X'}${literal.text}`
      }
      texts.push(text)
    }
    ts.forEachChild(node, visit)
  }
  visit(source)
  return texts
}

// Reads all sources, which can take long on a busy machine.
test('hints: every command and option in the source code exists', async () => {
  let commands = 0
  const broken: string[] = []
  for (const [file, text] of sources()) {
    // Help and completion are made from the commands themselves.
    if (/^wire\/|^cli\/(program\/|output\/hints)|^base\/command-form/.test(file)) continue
    // Parsing takes most of the time.
    if (!/dps-node [a-z]|: --?[a-z]/.test(text)) continue
    for (const each of textsOf(file, text)) {
      if (/\bdps-node [a-z]/.test(each)) commands++
      for (const problem of await brokenCommands(each)) broken.push(`${file}: ${problem}`)
      // A text with a colon and an option may be anything; in a hint it has this form.
      const options = optionsIn(each).filter((flag) => !knownOptions().has(flag))
      for (const flag of options) broken.push(`${file}: no command has ${flag}: ${each}`)
    }
  }
  expect(broken).toEqual([])
  expect(commands).toBeGreaterThan(30)
})

test('hints: invalid and misplaced commands are detected', async () => {
  expect(await brokenCommands('see: dps-node cluster stauts')).toHaveLength(1)
  expect(await brokenCommands('see: dps-node get')).toHaveLength(1)
  expect(await brokenCommands('see: dps-node gc --stale')).toHaveLength(1)
  expect(await brokenCommands('use `dps-node gcc` for it')).toHaveLength(1)
  expect(await brokenCommands('use dps-node gc for it')).toHaveLength(1)
  expect(await brokenCommands('see: dps-node gc; a dps-node version that works')).toEqual([])
})

describe('following hints', () => {
  /** Runs a command that fails, then what its hint says. Resolves to the second one's output. */
  async function follow(argv: string[], dataDir: string, cwd: string): Promise<string> {
    const all = [...argv, '--data-dir', dataDir]
    const failed = await cli(all, { cwd })
    expect(failed.code, failed.stderr).not.toBe(0)
    const hint = /^hint: (.*)$/m.exec(failed.stderr)?.[1] ?? ''
    const [command] = parsed(hint)
    expect(command, failed.stderr).toBeDefined()
    const followed = await cli(command!, { cwd })
    expect({ hint, code: followed.code, stderr: followed.stderr }).toMatchObject({ code: 0 })
    return followed.stdout
  }

  test('hints: a pasted command solves the problem', async () => {
    const cwd = await tempDir()
    const dataDir = join(cwd, 'my data')
    await follow(['ls', '/'], dataDir, cwd)
    const flags = { 'node.mode': 'local_only', 'api.listen': '127.0.0.1:0', 'log.level': 'error' }
    const node = await createNode(await loadSettings({ dataDir, flags, env: {} }))
    onTestFinished(() => node.stop())
    await node.start()
    await mkdir(join(cwd, 'in'))
    await writeFile(join(cwd, 'in', "it's, or so"), 'text')
    await follow(['put', 'in', '/'], dataDir, cwd)
    await follow(['mkdir', '/a/b c'], dataDir, cwd)
    await follow(['put', '-r', 'in', '/new folder/'], dataDir, cwd)
    const file = "/in/it's, or so"
    expect(await follow(['cat', '/in'], dataDir, cwd)).toBe("it's, or so\n")
    expect(await follow(['cat', '/'], dataDir, cwd)).toContain('in/\n')
    await writeFile(join(cwd, 'out'), '')
    await follow(['get', file, '-o', 'out'], dataDir, cwd)
    expect(await follow(['rm', '/in'], dataDir, cwd)).toBe('removed /in\n')
    await follow(['config', 'get', 'nonsense.much'], dataDir, cwd)
    await follow(['lss', '/a'], dataDir, cwd)
    const missing = await cli(['rm', '/a: dps-node id', '/b', '--data-dir', dataDir])
    expect(missing.stderr).toMatch(/^not removed: .*\/a: dps-node id/)
    expect(missing.stderr.split('\n')[0]).not.toContain('--data-dir')
    // It starts a whole node, which takes long on a busy machine.
  })

  test('hints: a data directory that is a file is an error, and the file is kept', async () => {
    const path = join(await tempDir(), 'file')
    await writeFile(path, '')
    for (const argv of [['ls'], ['stop'], ['config', 'check']]) {
      expect(await cli([...argv, '--data-dir', path])).toMatchObject({
        code: 10,
        stderr:
          `error: ${path} is a file, not a data directory\n` +
          'hint: choose another with: --data-dir DIR\n',
      })
    }
  })

  test('config get: a section', async () => {
    const { cli: run } = await fakeNode()
    expect((await run(['config', 'get', 'gc'])).stdout).toBe('interval = "6h"\n')
    const json = JSON.parse((await run(['config', 'get', 'api', '--json'])).stdout)
    expect(json).toMatchObject({ allowed_hosts: [] })
    expect((await run(['config', 'get', `${CID}.x`])).code).toBe(2)
  })
})
