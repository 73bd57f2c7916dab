// @module-tag full
/** Reads requests from a named pipe in place of the kernel. Needs `mkfifo`. */
import { spawnSync } from 'node:child_process'
import { closeSync, constants, openSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readInThreads } from '../../src/mount/request-reader.js'
import { tempDir } from '../support/temp.js'

test.skipIf(process.platform !== 'linux')('mount: threads can read the requests', async () => {
  const path = join(tempDir(), 'pipe')
  spawnSync('mkfifo', [path])
  const kernel = openSync(path, constants.O_RDWR)
  const fd = openSync(path, 'r')
  const requests: string[] = []
  let ends = 0
  const onRequest = (bytes: Buffer) => void requests.push(bytes.toString())
  readInThreads({ fd, bytesMax: 100, onRequest, onEnd: () => ends++ })
  for (const request of ['one', 'two', 'three']) {
    writeSync(kernel, request)
    await expect.poll(() => requests.at(-1)).toBe(request)
  }
  closeSync(kernel)
  await expect.poll(() => ends).toBe(2)
  closeSync(fd)
})
