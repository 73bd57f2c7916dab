/**
 * The `salvage` command, which recovers a cluster's files directly from the disks of dead nodes.
 */

import { realpath } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DpsError } from '../../base/index.js'
import { withScratchFolder } from '../../localfs/index.js'
import type { CliCommand } from '../api/context.js'
import { pathBelow, requireParentFolder } from '../local/get-place.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { shown } from '../output/format.js'

/**
 * Runs `salvage`: reads the given directories without starting a node, and writes every recoverable
 * file to the `--to` folder. Exits with code 3 if anything could not be recovered.
 */
export const salvage: CliCommand = async (context, [given], options) => {
  const directories = (given as string[]).map((path) => resolve(context.io.cwd, path))
  const out = resolve(context.io.cwd, options.to as string)
  await requireParentFolder(out)
  await refuseToWriteInto(directories, out)
  const { Salvage } = await import('../../recovery/index.js')
  const { SavedFilesWriter } = await import('../local/write-saved.js')
  return withScratchFolder(async (scratch) => {
    context.progress.waiting('reading the disks')
    const source = await Salvage.open({ directories, scratch })
    try {
      for (const problem of source.problems) context.noteAsIs(`warning: ${problem}`)
      const writer = new SavedFilesWriter(context, source.files, out)
      await writer.write(['/'])
      for (const loss of source.losses) {
        if (context.json) context.value({ event: 'namesMissing', reason: loss })
        else context.line(shown(loss))
      }
      const code = writer.report()
      return source.losses.length > 0 ? EXIT_PARTIAL : code
    } finally {
      await source.close()
    }
  })
}

async function refuseToWriteInto(directories: readonly string[], out: string): Promise<void> {
  const target = await realpath(out).catch(async () => join(await realpath(join(out, '..')), 'new'))
  for (const directory of directories) {
    const from = await realpath(directory).catch(() => {
      throw new DpsError('NOT_FOUND', `the folder ${directory} does not exist`, { exitCode: 1 })
    })
    if (pathBelow(from, target) === undefined) continue
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${out} is inside ${directory}, which salvage must not modify`,
      {
        hint: 'write to another disk with: --to OUT',
      },
    )
  }
}
