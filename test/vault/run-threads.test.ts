import { availableParallelism } from 'node:os'
import { Worker } from 'node:worker_threads'
import { expect, test, vi } from 'vitest'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { cleanUp } from '../support/temp.js'
import { Home } from './home.js'

test.skipIf(availableParallelism() < 2)(
  'a restore uses a thread, and continues without it if it exits',
  { tags: 'slow' },
  async () => {
    const large = randomBytes(2 * MIB, 1)
    const home = await Home.with({ large })
    await home.peer.node.stop()
    const restored = { code: 0, tree: { 'files/large': sha256(large) } }
    const posts = vi.spyOn(Worker.prototype, 'postMessage')
    cleanUp(() => posts.mockRestore())
    expect(await home.restore()).toMatchObject({ ...restored, stderr: '' })
    expect(posts).toHaveBeenCalled()

    posts.mockImplementation(function (this: Worker) {
      void this.terminate()
    })
    expect(await home.restore()).toMatchObject({
      ...restored,
      stderr: expect.stringContaining('continuing without worker threads'),
    })
  },
)
