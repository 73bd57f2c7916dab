import { expect, onTestFinished, test, vi } from 'vitest'
import { MINUTE_MS, Retries } from '../../src/base/index.js'

test('retries: slowly failing attempts are also limited, and progress resets the limit', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const onOutage = vi.fn()
  const retries = new Retries({ forMs: 10 * MINUTE_MS, onOutage })
  const countAttempts = async () => {
    let hasEnded = false
    let attempts = 0
    for (; !hasEnded && attempts < 100; attempts++) {
      retries.waitBeforeRetry(new Error('away')).catch(() => {
        hasEnded = true
      })
      await vi.advanceTimersByTimeAsync(2 * MINUTE_MS)
    }
    return attempts
  }
  expect(await countAttempts()).toBe(11)
  retries.noteProgress()
  expect(await countAttempts()).toBe(11)
  expect(onOutage).toHaveBeenCalledTimes(2)
})
