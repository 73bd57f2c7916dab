/** Writes a file to stdout as fast as the reader takes it. */

import type { Download } from '../../client/index.js'
import type { CommandContext } from '../api/context.js'

export async function toStdout(
  context: CommandContext,
  download: Pick<Download, 'body'> | Promise<Pick<Download, 'body'>>,
): Promise<void> {
  const { body } = await download
  context.progress.clear()
  for await (const piece of body) {
    await context.out.writeSlowly(piece)
    if (context.out.closed) return
  }
}
