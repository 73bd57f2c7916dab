/** The `history key` commands, which manage the keys that encrypt exported history. */
import { DpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { firstLine } from '../questions.js'

function printWords(context: CommandContext, { id, words }: { id: string; words: string }): void {
  if (context.json) context.value({ id, words })
  else context.line(words)
}

/** Runs `history key create`: creates a history encryption key and prints it as recovery words. */
export const keyCreate: CliCommand = async (context) => {
  const { client } = await context.node()
  printWords(context, await client.history.createHistoryKey({}, { signal: context.signal }))
  context.note('write these words down: without them, exported history files cannot be decrypted')
}

/**
 * Runs `history key show`: prints the recovery words of the history key. Fails with NOT_FOUND if
 * the history isn't encrypted.
 */
export const keyShow: CliCommand = async (context) => {
  const { client } = await context.node()
  const key = await client.history.showHistoryKey({}, { signal: context.signal })
  if (key.words !== '') {
    printWords(context, key)
    return
  }
  throw new DpsError('NOT_FOUND', 'the history is not encrypted', {
    hint: 'encrypt it with: dps-node history key create',
  })
}

/**
 * Runs `history key add`: reads a key's recovery words from stdin, and adds the key to this node.
 */
export const keyAdd: CliCommand = async (context) => {
  const words = await firstLine(context)
  const { client } = await context.node()
  const { id } = await client.history.addHistoryKey({ words }, { signal: context.signal })
  if (context.json) context.value({ id })
  else context.line(`added the key ${id}`)
}
