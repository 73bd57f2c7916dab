import { promises as fs } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { syncFolder } from '../../src/base/index.js'

test('a folder that the system cannot sync is not an error, but a failing disk is', async () => {
  const open = vi.spyOn(fs, 'open')
  onTestFinished(() => open.mockRestore())
  const close = vi.fn()
  const syncWith = (code: string) => {
    open.mockResolvedValueOnce({ sync: () => Promise.reject({ code }), close } as never)
    return syncFolder('folder')
  }
  await syncWith('EINVAL')
  await expect(syncWith('EIO')).rejects.toEqual({ code: 'EIO' })
  expect(close).toHaveBeenCalledTimes(2)
})
