/** The commands `history key create`, `show` and `add`. */
import { DpsError } from '../../base/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { firstLine } from '../questions.js'

function printWords(session: Session, { id, words }: { id: string; words: string }): void {
  if (session.json) session.value({ id, words })
  else session.line(words)
}

export const keyCreate: CliCommand = async (session) => {
  const { client } = await session.node()
  printWords(session, await client.history.createHistoryKey({}, { signal: session.signal }))
  session.note('write these words down: without them, nobody can read exported files')
}

export const keyShow: CliCommand = async (session) => {
  const { client } = await session.node()
  const key = await client.history.showHistoryKey({}, { signal: session.signal })
  if (key.words !== '') {
    printWords(session, key)
    return
  }
  throw new DpsError('NOT_FOUND', 'the history is not encrypted', {
    hint: 'encrypt it with: dps-node history key create',
  })
}

export const keyAdd: CliCommand = async (session) => {
  const words = await firstLine(session.io.stdin)
  const { client } = await session.node()
  const { id } = await client.history.addHistoryKey({ words }, { signal: session.signal })
  if (session.json) session.value({ id })
  else session.line(`added the key ${id}`)
}
