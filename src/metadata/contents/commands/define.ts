import type { Nothing } from '../../../wire/state/types.js'
import {
  type ApplyContext,
  type CommandDefinition,
  type CommandHandler,
  defineCommand,
  RecordTransaction,
} from '../../state-machine/index.js'
import { LedgerTransaction } from './transaction.js'

interface ContentCommand<T extends string, C, R> extends Omit<CommandDefinition<T, C, R>, 'apply'> {
  apply(tx: LedgerTransaction, command: NoInfer<C>, context: ApplyContext): NoInfer<R>
}

/**
 * Defines a command that operates on a `LedgerTransaction`. The transaction is written to the state unless
 * `apply` throws.
 */
export function contentCommand<const T extends string, C extends object, R = Nothing>(
  definition: ContentCommand<T, C, R>,
): CommandHandler<T, C, R> {
  return defineCommand<T, C, R>({
    ...definition,
    apply: (context, command) => {
      const records = new RecordTransaction(context.view)
      const result = definition.apply(new LedgerTransaction(records, context), command, context)
      records.save()
      return result
    },
  })
}
