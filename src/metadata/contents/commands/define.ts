import {
  type ApplyContext,
  COMMAND_NUMBERS,
  type CommandHandler,
  defineCommand,
  RecordDraft,
} from '../../machine/index.js'
import { LedgerDraft } from './draft.js'

interface ContentHandler<C extends { type: string }, R>
  extends Omit<CommandHandler<C, R>, 'tag' | 'apply'> {
  apply(draft: LedgerDraft, command: C, context: ApplyContext): R
}

/** Defines a command that works on a `LedgerDraft`. It is written to the state unless `apply` throws. */
export function contentCommand<C extends { type: keyof typeof COMMAND_NUMBERS }, R>(
  handler: ContentHandler<C, R>,
): CommandHandler<C, R> {
  return defineCommand<C, R>({
    ...handler,
    tag: COMMAND_NUMBERS[handler.type],
    apply: (context, command) => {
      const records = new RecordDraft(context.view)
      const result = handler.apply(new LedgerDraft(records, context), command, context)
      records.save()
      return result
    },
  })
}
