// @module-tag full
/**
 * Runs the programs in `examples/`. They import the built package by its name, and must end by
 * themselves.
 */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { ensureBuilt, ROOT, spawnNode } from '../support/processes.js'
import { CACHE, tempDir } from '../support/temp.js'

const VENV = join(CACHE, 'dps-node-grpc-python')

async function run(program: string, args: string[], env: Record<string, string> = {}) {
  return await promisify(execFile)(program, args, { cwd: ROOT, env: { ...process.env, ...env } })
}

test('examples: one embedded peer fetches by CID what another has published', async () => {
  ensureBuilt()
  const { stdout, stderr } = await run(process.execPath, ['examples/publish-and-fetch.mjs'])
  expect(stdout).toMatch(/^Alice has published z\w{40,}\nBob has fetched: Hello from Alice\n$/)
  expect(stderr).toBe('')
})

test('examples: a program stores files in a running node, and follows the changes', async () => {
  const node = await spawnNode()
  const program = 'examples/store-and-follow.mjs'
  const { stdout } = await run(process.execPath, [program], { DPS_PATH: node.dataDir })
  const source = readFileSync(join(ROOT, program))
  const [folder] = /\/example-\d+/.exec(stdout)!
  expect(stdout.split('\n').slice(-7)).toEqual([
    `${source.length} of ${source.length} bytes`,
    `added ${folder}`,
    `added ${folder}/store-and-follow.mjs`,
    `added ${folder}/draft.txt`,
    `moved ${folder}/list.txt`,
    'Buy milk',
    '',
  ])
  expect((await node.ok(['cat', `${folder}/store-and-follow.mjs`])).stdout).toBe(`${source}`)
})

test('examples: a Python client generated from the protos stores, lists and reads files', async ({
  skip,
}) => {
  skip(!existsSync(join(VENV, 'installed.txt')), 'install it with: .ci/install grpc-python')
  const node = await spawnNode()
  const generated = tempDir()
  // The last two commands of the program's own instructions.
  const commands = readFileSync(join(ROOT, 'examples/client.py'), 'utf8')
    .match(/^ {4}(PYTHONPATH=\S+ )?python .*$/gm)!
    .join(' &&\n')
    .replaceAll('=generated', `='${generated}'`)
  const env = { DPS_PATH: node.dataDir, PATH: `${join(VENV, 'bin')}:${process.env.PATH}` }
  const { stdout } = await run('sh', ['-c', commands], env)
  expect(stdout).toMatch(/^stored z\w{40,}\n\/example-\d+\.txt 17\nHello from Python\n$/)
  const [path] = /\/example\S+/.exec(stdout)!
  expect((await node.ok(['cat', path])).stdout).toBe('Hello from Python')
})
