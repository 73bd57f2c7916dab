// @module-tag full
import { existsSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { startTimeOf } from '../../src/base/index.js'

test("on macOS, ps reports the start time regardless of the caller's time zone", ({ skip }) => {
  if (!existsSync('/bin/ps')) skip('ps is missing')
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('darwin')
  vi.stubEnv('TZ', 'JST-9')
  onTestFinished(() => {
    platform.mockRestore()
    vi.unstubAllEnvs()
  })
  const startedMs = Date.parse(`${startTimeOf(process.pid)} UTC`)
  const hoursOff = (Date.now() - 1000 * process.uptime() - startedMs) / 3_600_000
  expect(Math.abs(hoursOff)).toBeLessThan(1)
  expect(startTimeOf(999_999_999)).toBeUndefined()
})
