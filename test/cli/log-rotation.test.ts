import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { MINUTE_MS } from '../../src/base/index.js'
import { rotateLog } from '../../src/cli/output/log-rotation.js'
import { tempDir } from '../support/temp.js'

test('a 10 MB log is rotated, at startup and later, while its writer continues', () => {
  vi.useFakeTimers()
  const path = join(tempDir(), 'log')
  const writer = fs.openSync(path, 'a')
  onTestFinished(() => {
    vi.useRealTimers()
    fs.closeSync(writer)
  })
  const sizes = () => [path, `${path}.1`].map((each) => fs.statSync(each).size)
  const sizesAfter = (bytes: number) => {
    fs.writeSync(writer, Buffer.alloc(bytes))
    vi.advanceTimersByTime(MINUTE_MS)
    return sizes()
  }
  fs.writeSync(writer, Buffer.alloc(11e6))
  const env = { DPS_ROTATE_LOG: path }
  rotateLog(env)
  expect([env, sizes()]).toEqual([{}, [0, 11e6]])
  expect(sizesAfter(9e6)).toEqual([9e6, 11e6])
  expect(sizesAfter(1e6)).toEqual([0, 10e6])
})

test.each([
  ['EACCES', 10e6],
  ['ENOSPC', 0],
])('if the copy fails with %s, the log has %d bytes', (code, sizeBytes) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const path = join(tempDir(), 'log')
  fs.writeFileSync(path, Buffer.alloc(10e6))
  const copy = vi.spyOn(fs, 'writeFileSync').mockImplementation(() => {
    throw Object.assign(new Error(code), { code })
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    copy.mockRestore()
    syncBuiltinESMExports()
  })
  rotateLog({ DPS_ROTATE_LOG: path })
  expect(fs.statSync(path).size).toBe(sizeBytes)
})
