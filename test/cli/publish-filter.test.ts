import { mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DpsError, type ErrorCode } from '../../src/base/index.js'
import type { ContentFiles } from '../../src/gateway/services.js'
import { world } from '../support/files.js'
import { cli, fakePublisher, jsonLines, tempDir } from './support.js'

async function project(): Promise<string> {
  const cwd = await tempDir()
  await mkdir(join(cwd, 'site/.git'), { recursive: true })
  await mkdir(join(cwd, 'clean'))
  const files = { 'index.html': 'page', '.env': 'KEY=1', '.git/config': 'remote', 'id.key': 'key' }
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, 'site', name), text)
  await writeFile(join(cwd, 'site/.dpsignore'), '*.key\n.env\n')
  await writeFile(join(cwd, 'clean/index.html'), 'page')
  return cwd
}

/**
 * Returns the command line of a node with a real store, which answers requests to filter a folder
 * with this error.
 */
async function nodeRefusing(code?: ErrorCode) {
  const { files: real } = await world()
  const files: Partial<ContentFiles> = {
    publishPaths(sources, options, call) {
      if (code !== undefined && !options.unfiltered) throw new DpsError(code, 'refused')
      return real.publishPaths(sources, options, call)
    },
    publishStream: (...args) => real.publishStream(...args),
    publishDirectory: (...args) => real.publishDirectory(...args),
  }
  return (await fakePublisher({ files })).cli
}

test.each<[string, ErrorCode | undefined, string[]]>([
  ['the node reads the folder', undefined, []],
  ["the node can't read the folder", 'FAILED_PRECONDITION', []],
  ["the node doesn't know the method", 'NOT_FOUND', []],
  ['it only computes the CID', undefined, ['--only-hash']],
])('publish -r: skips hidden and ignored entries if %s', async (_, code, flags) => {
  const [cwd, run] = [await project(), await nodeRefusing(code)]
  const publish = (...argv: string[]) => run(['publish', '-r', 'site', ...flags, ...argv], { cwd })
  const clean = await cli(['publish', '-r', 'clean', '--only-hash', '-Q'], { cwd })
  expect(await publish('-Q')).toMatchObject({
    code: 0,
    stdout: clean.stdout,
    stderr: `excluded 4 entries (2 listed in .dpsignore, 2 hidden):
  site/.dpsignore
  site/.env
  site/.git/
  site/id.key
hint: to publish hidden entries too, add --hidden
`,
  })
  expect(jsonLines((await publish('--hidden', '--json')).stdout).at(-1)).toMatchObject({
    files: 3,
    excluded: { ignored: 2, hidden: 0, paths: ['site/.env', 'site/id.key'] },
  })
  await rm(join(cwd, 'site/.dpsignore'))
  await symlink('missing', join(cwd, 'site/.dpsignore'))
  const failed = await publish()
  expect(failed).toMatchObject({ stdout: '', stderr: expect.stringContaining("can't be read") })
  expect(failed.code).not.toBe(0)
})

test('publish -r: lists only the first few skipped entries', async () => {
  const cwd = await project()
  for (let i = 0; i < 200; i++) await writeFile(join(cwd, 'clean', `.${i}`), '')
  const { stderr } = await cli(['publish', '-r', 'clean', '--only-hash', '-Q'], { cwd })
  expect(stderr.split('\n')).toHaveLength(14)
  expect(stderr).toContain('and 190 more')
})
