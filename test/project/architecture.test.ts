import ts from 'typescript'
import { describe, expect, test } from 'vitest'
import {
  checkArchitecture,
  moduleOf,
  type Rule,
  sources,
  wordingTests,
} from '../support/architecture.js'

/** The rules that these files break, each once. */
function broken(files: Record<string, string>): Rule[] {
  const all = checkArchitecture(new Map(Object.entries(files)))
  return [...new Set(all.map(({ rule }) => rule))]
}

// Reads all sources, which can take long on a busy machine.
test('architecture: the code follows all rules', () => {
  const violations = checkArchitecture(sources())
  expect(violations.map(({ rule, file, detail }) => `${rule}: ${file}: ${detail}`)).toEqual([])
})

test('architecture: the checked graph contains the real imports', () => {
  const files = sources()
  const modules = new Set([...files.keys()].map(moduleOf))
  for (const module of [
    'base',
    'content',
    'store',
    'network',
    'exchange',
    'read',
    'write',
    'drive',
    'gateway',
    'cli',
  ]) {
    expect(modules, 'every module of the data plane').toContain(module)
    // Nothing imports the command line.
    if (module !== 'cli')
      expect(files.has(`${module}/index.ts`), `${module} has an index.ts`).toBe(true)
  }
})

test("architecture: every index.ts starts with the module's purpose", () => {
  for (const [file, text] of sources()) {
    if (!file.endsWith('/index.ts') || moduleOf(file) === 'wire') continue
    expect(text.startsWith('/**'), file).toBe(true)
  }
})

test('architecture: state machine commands give the same result on every platform', () => {
  for (const [file, text] of sources()) {
    if (!/^metadata\/(.*\/)?((s3-)?commands|machine|namespace\/(records|walk|fields))\b/.test(file))
      continue
    expect(/\b(shellWord|process\.platform)\b/.exec(text)?.[0], file).toBeUndefined()
  }
})

test('architecture: only `majorityOf` computes a majority', () => {
  const formula = /voters[\w.]* (\/ 2|>>+ 1)|\b2 \* .* [<>]=? [\w.]*voters\b/i
  const files = [...sources(), ...sources('web/src')].filter(([, text]) => formula.test(text))
  expect(files.map(([file]) => file)).toEqual(['base/majority.ts'])
})

test.each([
  {
    what: 'chooses the holders of new bytes',
    pattern: /\bholder-choice\.js'|\bHolderChoice\b/,
    except: [],
  },
  {
    what: 'opens a transaction, or commits what was written under one',
    pattern: /type: '(openTransaction|addSegments|rewriteExtent|rewriteContent)'( as const)?,/,
    except: [
      // A node that joins has its bytes already, and sends none.
      'metadata/history/import.ts',
      // They define the commands.
      'metadata/namespace/commands/transactions.ts',
      'metadata/namespace/commands/written.ts',
    ],
  },
  {
    what: 'sends chunks to holders',
    pattern: /\b(network|client)\.(store|sync)\(/,
    // It passes the calls of the write on to the exchange.
    except: ['read/swarm.ts'],
  },
])('architecture: only the write path $what', ({ pattern, except }) => {
  const files = [...sources()]
    .filter(([, text]) => pattern.test(text.replace(/^export .* from .*$/gm, '')))
    .map(([file]) => file)
  const others = files.filter((file) => !file.startsWith('write/'))
  expect(others.sort()).toEqual(except)
  expect(files.length).toBeGreaterThan(others.length)
})

test.each([
  { what: 'gets a store that can delete', pattern: /(?<!function )\bwithDeletion\b/ },
  { what: 'changes the queue of retired objects', pattern: /\.changeQueue\(/ },
  { what: 'releases the copies of cold files', pattern: /(?<!^ {2})type: 'coolContents'/m },
])("architecture: only the vault's executor $what", ({ pattern }) => {
  const files = [...sources()].filter(([, text]) => pattern.test(text)).map(([file]) => file)
  expect(files).toEqual(['vault/tasks/executor.ts'])
})

test("architecture: nothing bypasses the vault's executor with a store's own type or a raw command", () => {
  const others = (pattern: RegExp) =>
    [...sources()]
      .filter(
        ([file, text]) => !/^(vault\/stores|metadata|wire)\//.test(file) && pattern.test(text),
      )
      .map(([file]) => file)
      .sort()
  expect(others(/\b(DeletingStore|FolderStore|S3Store)\b/)).toEqual([])
  // The writer records a failure with it, and passes an empty list of retired objects.
  expect(others(/'noteVault'/)).toEqual(['vault/member/writer.ts', 'vault/tasks/turn.ts'])
})

test('architecture: the web app does not distinguish errors by their wording either', () => {
  const files = [...sources('web/src')]
  expect(files.map(([file]) => file)).toContain('system/pages.ts')
  const found = files.flatMap(([file, text]) =>
    wordingTests(ts.createSourceFile(file, text, ts.ScriptTarget.ES2022, true)),
  )
  expect(found).toEqual([])
})

describe('architecture: each rule detects a violation', () => {
  const a = 'export const a = 1\n'
  const cases: [what: string, rule: Rule, files: Record<string, string>][] = [
    [
      'two subfolders that import each other, without a cycle of files',
      'folder-cycle',
      { 'store/a/x.ts': `import '../b/y.js'\n`, 'store/b/z.ts': `import '../a/w.js'\n` },
    ],
    [
      'a cycle between a nested folder and a file beside it',
      'folder-cycle',
      { 'store/a/b/x.ts': `import '../y.js'\n`, 'store/a/y.ts': `import './b/z.js'\n` },
    ],
    [
      'an import past the entry point of a subfolder',
      'index',
      { 'metadata/a/x.ts': `import '../b/y.js'\n`, 'metadata/b/index.ts': '' },
    ],
    ['a folder that is no module', 'module', { 'utils/strings.ts': a }],
    [
      'an import from a folder that is no module',
      'module',
      { 'store/disk.ts': `import '../helpers/x.js'\n` },
    ],
    [
      'an import upwards',
      'layer',
      { 'content/cid.ts': `import { a } from '../store/index.js'\n`, 'store/index.ts': '' },
    ],
    [
      'an import upwards in a type position',
      'layer',
      { 'content/cid.ts': `type A = import('../store/index.js').A\n`, 'store/index.ts': '' },
    ],
    [
      'a dynamic import upwards',
      'layer',
      { 'content/cid.ts': `await import('../cli/index.js')\n`, 'cli/index.ts': '' },
    ],
    [
      'a re-export from above',
      'layer',
      { 'base/index.ts': `export * from '../content/index.js'\n`, 'content/index.ts': '' },
    ],
    [
      'an import sideways',
      'sideways',
      { 'store/disk.ts': `import '../network/index.js'\n`, 'network/index.ts': '' },
    ],
    [
      'an import past index.ts',
      'index',
      { 'store/disk.ts': `import '../content/cid.js'\n`, 'content/cid.ts': a },
    ],
    [
      'a module that uses its own index.ts',
      'own-index',
      { 'store/disk.ts': `import './index.js'\n`, 'store/index.ts': '' },
    ],
    ['an index.ts with logic', 'index-logic', { 'store/index.ts': a }],
    [
      'a cycle of three files',
      'cycle',
      {
        'store/a.ts': `import './b.js'\n`,
        'store/b.ts': `import './c.js'\n`,
        'store/c.ts': `import type { A } from './a.js'\n`,
      },
    ],
    [
      'wire types outside a codec',
      'wire',
      { 'store/disk.ts': `import '../wire/content/manifest.js'\n` },
    ],
    ['console', 'console', { 'store/disk.ts': `console.log('x')\n` }],
    ['printing past the log', 'console', { 'gateway/http.ts': `process.stderr.write('x')\n` }],
    ['an error that is no DpsError', 'error', { 'store/disk.ts': `throw new TypeError('x')\n` }],
    ['a new family of errors', 'error', { 'store/e.ts': 'class E extends Error {}\n' }],
    ['a thrown string', 'error', { 'store/e.ts': `throw 'x'\n` }],
    ['a search in a message', 'wording', { 'store/e.ts': `error.message.startsWith('no node')\n` }],
    ['a pattern for a message', 'wording', { 'store/e.ts': '/^no node/.test(message)\n' }],
    ['a comparison of a hint', 'wording', { 'store/e.ts': 'hint !== UPLOAD_INSTEAD\n' }],
    ['a clock in the consensus core', 'purity', { 'raft/core/step.ts': 'const t = Date.now()\n' }],
    ['chance in the consensus core', 'purity', { 'raft/core/step.ts': 'Math.random()\n' }],
    ['waiting in the consensus core', 'purity', { 'raft/core/step.ts': 'async function f() {}\n' }],
    ['I/O in the consensus core', 'purity', { 'raft/core/step.ts': `import 'node:fs'\n` }],
    [
      'the runner inside the consensus core',
      'purity',
      { 'raft/core/step.ts': `import '../runner.js'\n`, 'raft/runner.ts': '' },
    ],
    [
      'a timer in the state machine',
      'purity',
      { 'metadata/state-machine/apply.ts': 'setTimeout(f, 1)\n' },
    ],
    [
      'two types of the same name',
      'name',
      { 'store/a.ts': 'export class Upload {}\n', 'drive/b.ts': 'export type Upload = string\n' },
    ],
  ]
  test.each(cases)('%s', (_what, rule, files) => {
    expect(broken(files)).toContain(rule)
  })
})

test('architecture: allowed imports are not violations', () => {
  expect(
    broken({
      'base/index.ts': `/** What it is for. */\nexport * from './errors.js'\n`,
      'base/errors.ts': `export class DpsError extends Error {}\nthrow new TypeError('x')\n`,
      'content/index.ts': `export { read } from './codec.js'\n`,
      'content/codec.ts': `import '../wire/content/manifest.js'\nimport { DpsError } from '../base/index.js'\n`,
      'network/calls/server.ts': `import '../../wire/network/call.js'\n`,
      'store/disk.ts': `import { read } from '../content/index.js'\nimport './memory.js'\n`,
      'store/memory.ts': `const state = { process: 1, Date: 2 }\nstate.process\n`,
      'raft/core/step.ts': `import { a } from './log.js'\nimport { b } from '../../base/index.js'\nstate.process = state.Date\n`,
      'raft/core/log.ts': 'export const a = 1\n',
      'node/index.ts': `/** What it is for. */\nexport * from './node.js'\n`,
      'node/node.ts': `import '../content/index.js'\n`,
      'config/index.ts': `/** What it is for. */\nexport * from './config.js'\n`,
      'config/config.ts': `import '../node/index.js'\nimport './shapes.js'\n`,
      'config/shapes.ts': '',
      'index.ts': `export * from './config/index.js'\nexport * from './node/index.js'\n`,
      'cli/main.ts': `process.stdout.write('x')\nprocess.exit(1)\n`,
    }),
  ).toEqual([])
})
