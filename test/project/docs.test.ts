import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'smol-toml'
import { describe, expect, test } from 'vitest'
import { FORMAT } from '../../src/base/format.js'
import { ERROR_CODES } from '../../src/base/index.js'
import { LAYERS, moduleEdges, sources } from '../support/architecture.js'
import { constantAt, protoMessages } from '../support/definitions.js'
import { allPages } from '../support/pages.js'
import { ROOT } from '../support/processes.js'

const DEFINITIONS = join(ROOT, 'docs', 'architecture', 'definitions')
const MODELS = join(ROOT, 'docs', 'architecture', 'models')

const CONTRACTS = [
  'blockchain_backup',
  'dht_routing',
  'file_storage',
  'metadata_ledgers',
  'node_types',
  'raft_consensus',
  'transport_rpc',
]

type Table = { [key: string]: unknown }

const read = (...path: string[]) => readFileSync(join(ROOT, ...path), 'utf8')
const definition = (name: string) =>
  parse(read('docs/architecture/definitions', `${name}.toml`)) as Table

/** Every table below this one, with its dotted name. */
function* tables(table: Table, name = ''): Generator<[string, Table]> {
  for (const [key, value] of Object.entries(table)) {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) continue
    const path = name === '' ? key : `${name}.${key}`
    yield [path, value as Table]
    yield* tables(value as Table, path)
  }
}

describe('contracts', () => {
  test('contracts: the seven files exist, with a correct status', () => {
    expect(readdirSync(DEFINITIONS).sort()).toEqual(CONTRACTS.map((name) => `${name}.toml`))
    for (const name of CONTRACTS) {
      const { contract, status } = definition(name)
      expect(contract).toBe(name)
      expect(['implemented', 'partial', 'planned']).toContain(status)
      const held = [...tables(definition(name))].filter(([, table]) => table.source ?? table.proto)
      if (status === 'implemented') expect(held.length, name).toBeGreaterThanOrEqual(8)
      if (status === 'planned') expect(held, name).toEqual([])
    }
  })

  const constants = CONTRACTS.flatMap((name) =>
    [...tables(definition(name))].flatMap(([path, table]) =>
      table.source === undefined ? [] : [[`${name}: ${path}`, table] as const],
    ),
  )
  test.each(constants)(
    'contracts: %s matches the value in the code',
    (_path, { value, source }) => {
      expect(constantAt(source as string)).toEqual(value)
    },
  )

  test('contracts: every value is compared with the code', () => {
    for (const name of CONTRACTS) {
      for (const [path, table] of tables(definition(name))) {
        if (table.value !== undefined) expect(table.source, `${name}: ${path}`).toBeTypeOf('string')
        if (table.fields !== undefined) expect(table.proto, `${name}: ${path}`).toBeTypeOf('string')
      }
    }
  })

  const messages = CONTRACTS.flatMap((name) =>
    Object.entries((definition(name).messages ?? {}) as Record<string, Table>),
  )
  test.each(messages)('contracts: message %s has these fields', (message, { proto, fields }) => {
    expect(protoMessages(proto as string).get(message)).toEqual(fields)
  })

  test('contracts: every peer and manifest message is documented', () => {
    const named = new Set(messages.map(([name]) => name))
    const files = [
      'call/v1/call',
      'content/v1/manifest',
      'exchange/v1/exchange',
      'raft/v1/raft',
      'metadata/v1/metadata',
    ]
    for (const file of files) {
      for (const [name, fields] of protoMessages(`protos/dps/${file}.proto`)) {
        // Messages of one field that only wrap a list are described by what they hold.
        if (Object.keys(fields).length === 1 && !named.has(name)) continue
        expect([...named], file).toContain(name)
      }
    }
  })

  test('contracts: the error table matches the code', () => {
    expect(definition('transport_rpc').errors).toEqual(ERROR_CODES)
  })

  test('contracts: the log fields exist', () => {
    const log = read('src/observability/log.ts')
    const { identity_fields, log_fields } = definition('transport_rpc') as Record<string, Table>
    for (const name of [
      ...(identity_fields!.names as string[]),
      ...(log_fields!.names as string[]),
    ]) {
      expect(log, name).toContain(name)
    }
  })
})

test('docs: a changed constant is detected', () => {
  expect(constantAt('src/content/chunking.ts#AUTO_CHUNKING.steps[1].sizeBytes')).toBe(2 ** 20)
  expect(constantAt('src/content/chunking.ts#AUTO_CHUNKING.kind')).toBe('fixed')
  expect(() => constantAt('src/content/chunking.ts#NO_SUCH')).toThrow('no constant NO_SUCH')
  expect(() => constantAt('src/content/chunking.ts#AUTO_CHUNKING.nothing')).toThrow('nothing at')
})

test('docs: exactly the direct dependencies are listed', () => {
  const manifest = JSON.parse(read('package.json'))
  const names = [...Object.keys(manifest.dependencies), ...Object.keys(manifest.devDependencies)]
  const lines = read('docs/internals/dependencies.md').matchAll(/^\| `([^`]+)` \| (.+) \|$/gm)
  const described = [...lines].map(([, name, why]) => {
    expect(why!.length, name).toBeGreaterThan(10)
    return name
  })
  expect(described.sort()).toEqual(names.sort())
})

test('docs: files and folders mentioned in code spans exist', () => {
  for (const file of allPages()) {
    for (const [, path] of read(file).matchAll(
      /`((?:src|test|scripts|protos|docs|bench|bin|\.ci)\/[\w./-]+)`/g,
    )) {
      expect(existsSync(join(ROOT, path!)), `${file}: ${path}`).toBe(true)
    }
  }
})

test('docs: each place that deletes data references its code and existing tests', () => {
  const rows = read('docs/internals/deletion.md')
    .split('\n')
    .filter((line) => /^\| (?!what goes)/.test(line))
  expect(rows).not.toEqual([])
  for (const row of rows) {
    expect(row).toMatch(/\| `src\/[^`]+` \| .+ \| (`test\/[^`]+` "[^"]+",? )+\|$/)
    for (const [, file, words] of row.matchAll(/`(test\/[^`]+)` "([^"]+)"/g)) {
      // The second form is that of `test.each(…)('title', …)`.
      const titles = read(file!).match(/(?<=(?:\btest|\))\(\s*)(['"]).*\1/g)
      expect(titles, file).toContainEqual(expect.stringContaining(words!))
    }
  }
})

/** Returns the file name and heading of each decision record, in numerical order. */
function decisions() {
  const files = readdirSync(join(ROOT, 'docs', 'decisions')).filter((file) => file !== 'README.md')
  return files
    .sort()
    .map((file) => ({ file, heading: read('docs/decisions', file).split('\n')[0]! }))
}

const numberOf = (file: string) => Number(/^(\d{4})-[a-z0-9-]+\.md$/.exec(file)?.[1])

test('docs: examples of stored and transmitted data use the current format version', () => {
  const numbers = read('docs/internals/formats.md').match(/(?<="(?:dataFormat|format)":)\d+/g)
  // One sentence is about the first format.
  expect(new Set(numbers?.filter((number) => number !== '1'))).toEqual(new Set([`${FORMAT}`]))
})

test('docs: each decision has a unique number', () => {
  const numbers = decisions().map(({ file, heading }) => {
    expect(heading.startsWith(`# ${numberOf(file)}. `), file).toBe(true)
    return numberOf(file)
  })
  expect(new Set(numbers).size).toBe(numbers.length)
})

test('docs: the index lists every decision (UPDATE_GOLDEN=1 writes it)', () => {
  const rows = decisions().map(
    ({ file, heading }) =>
      `| ${numberOf(file)} | [${heading.replace(/^# \d+\. /, '')}](${file}) |\n`,
  )
  const head = `# Decisions

These architecture decision records (ADRs) explain the choices that had real alternatives. How each module works is described in its [design page](../README.md#internals). [Decision 1](0001-record-decisions.md) explains when to add a record.

| number | decision |
|---|---|
`
  const index = head + rows.join('')
  const path = 'docs/decisions/README.md'
  if (process.env.UPDATE_GOLDEN === '1') writeFileSync(join(ROOT, path), index)
  expect(read(path)).toBe(index)
})

test('docs: the layer table matches the one that the code is checked against', () => {
  const rows = [...read('docs/internals/modules.md').matchAll(/^\| (\d+) \| `([\w.-]+)\/?` \|/gm)]
  const shown = Object.fromEntries(rows.map(([, layer, module]) => [module, Number(layer)]))
  expect(shown).toEqual(LAYERS)
})

test('docs: the four diagrams exist, and mention only existing modules and protocols', () => {
  expect(readdirSync(MODELS).sort()).toEqual([
    'contract_dependency_map.mmd',
    'distributed_message_flow.mmd',
    'keystore_local_flow.mmd',
    'keystore_remote_flow.mmd',
  ])
  const source = ['src/exchange', 'src/network'].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts'))
      .map((name) => read(folder, name)),
  )
  for (const name of readdirSync(MODELS)) {
    const text = read('docs/architecture/models', name)
    expect(text, name).toMatch(/^(%%.*\n)*(flowchart|sequenceDiagram)/)
    for (const [protocol] of text.matchAll(/\/dps\/[a-z]+\/\d\.\d\.\d/g)) {
      expect(
        source.some((code) => code.includes(protocol)),
        `${name}: ${protocol}`,
      ).toBe(true)
    }
  }
})

test('docs: the dependency map matches the import graph', () => {
  const text = read('docs/architecture/models/contract_dependency_map.mmd')
  const shown = [...text.matchAll(/^ {2}([\w.-]+) --> ([\w.-]+)$/gm)]
    .map(([, from, to]) => `${from} > ${to}`)
    .sort()
  // Everything stands on base; who touches the log and the wire is checked elsewhere.
  const left = /> (base|observability|wire)$/
  expect(shown).toEqual(moduleEdges(sources()).filter((edge) => !left.test(edge)))
})

test('docs: the reference is current (`npm run reference` writes it)', () => {
  const script = join(ROOT, 'scripts', 'reference.mjs')
  const { status, stderr } = spawnSync(process.execPath, [script, '--check'], { encoding: 'utf8' })
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
})
