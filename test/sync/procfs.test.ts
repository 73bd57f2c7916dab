// @module-tag full
/** What a real Linux tells about mounts and memory maps. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import { hasProgram } from '../support/programs.js'
import { canMount } from '../support/small-disk.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { writeTree } from '../support/trees.js'

test.runIf(canMount())('a bind mount within one file system is a mount point', () => {
  const root = tempDir()
  writeTree(root, { 'in/my photos/': '' })
  execFileSync('mount', ['--bind', tempDir(), join(root, 'in/my photos')])
  cleanUp(() => void execFileSync('umount', [join(root, 'in/my photos')]))
  expect([...new FolderDisk(root).mountPoints()]).toEqual(['in/my photos'])
})

const MAPPER = `
import mmap, os, sys
written = mmap.mmap(os.open('my data', os.O_RDWR), 0)
read = mmap.mmap(os.open('in/my data', os.O_RDONLY), 0, prot=mmap.PROT_READ)
os.closerange(3, 100)
print(flush=True)
sys.stdin.read()`

test.runIf(process.platform === 'linux' && hasProgram('python3'))(
  'a file mapped for writing counts as open, even without a descriptor',
  async () => {
    const cwd = tempDir()
    writeTree(cwd, { 'my data': 'written', 'in/my data': 'read' })
    const mapper = spawn('python3', ['-c', MAPPER], { cwd })
    cleanUp(() => void mapper.kill())
    await once(mapper.stdout, 'data')
    expect(['my data', 'in/my data'].filter(new FolderDisk(cwd).openFiles())).toEqual(['my data'])
  },
)
