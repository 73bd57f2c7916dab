/** Streams a download to stdout, with backpressure. */

import type { Download } from '../../client/index.js'
import type { CommandContext } from '../api/context.js'

/**
 * Writes a download's body to stdout as fast as the reader consumes it. Stops early if the reader
 * closes the pipe.
 */
export async function toStdout(
  context: CommandContext,
  download: Pick<Download, 'body'> | Promise<Pick<Download, 'body'>>,
): Promise<void> {
  const { body } = await download
  context.progress.clear()
  for await (const piece of body) {
    await context.out.writeWithBackpressure(piece)
    if (context.out.closed) return
  }
}
