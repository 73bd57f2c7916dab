/** Temporary folders of `salvage` and `vault restore`. They have unencrypted names of files, and may have gigabytes. */
import { lstat, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isAlive } from '../api/node-process.js'

const NAME = /^dps-scratch-(\d+)-\w{6}$/

/** Lends a new private folder. First it removes those that dead processes of this user have left. */
export async function withScratchFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  for (const name of await readdir(tmpdir()).catch(() => [])) {
    const pid = NAME.exec(name)?.[1]
    if (pid === undefined || isAlive(Number(pid))) continue
    // Another command may be removing it too.
    await removeIfOwn(join(tmpdir(), name)).catch(() => {})
  }
  const folder = await mkdtemp(join(tmpdir(), `dps-scratch-${process.pid}-`))
  try {
    return await use(folder)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function removeIfOwn(folder: string): Promise<void> {
  const { uid } = await lstat(folder)
  if (uid === (process.getuid?.() ?? uid)) await rm(folder, { recursive: true, force: true })
}
