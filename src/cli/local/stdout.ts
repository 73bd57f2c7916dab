/** Writes a file to stdout as fast as the reader takes it. */

import type { Download } from '../../client/index.js'
import type { Session } from '../api/session.js'

export async function toStdout(session: Session, download: Promise<Download>): Promise<void> {
  const { body } = await download
  session.progress.clear()
  for await (const piece of body) {
    await session.out.writeSlowly(piece)
    if (session.out.closed) return
  }
}
