// @module-tag slow
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { ROOT } from '../support/processes.js'

test('format: this build and the released one understand each other’s vault calls', () => {
  const { status, stdout } = spawnSync(
    process.execPath,
    [
      ...['node_modules/typescript-native/bin/tsc', '--ignoreConfig', '--noEmit', '--strict'],
      ...['--skipLibCheck', '--module', 'nodenext', '--types', 'node'],
      ...['--lib', 'es2023,esnext.disposable', 'test/format/json-messages.ts'],
    ],
    { cwd: ROOT, encoding: 'utf8' },
  )
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' })
})
