import type { Nothing } from '../../../wire/state/types.js'
import {
  type ApplyContext,
  type CommandDefinition,
  type CommandHandler,
  defineCommand,
} from '../../state-machine/index.js'
import { UNDO_AUTHOR } from '../limits.js'
import { changesOf } from './changes.js'
import { NamespaceTransaction } from './transaction.js'

interface NamespaceCommand<T extends string, C, R>
  extends Omit<CommandDefinition<T, C, R>, 'apply'> {
  apply(
    tx: NamespaceTransaction,
    command: NoInfer<C>,
    context: Pick<ApplyContext, 'proposer'>,
  ): NoInfer<R>
}

/**
 * Defines a command that operates on a `NamespaceTransaction`. The transaction is saved to the state unless
 * `apply` throws or a quota is exceeded.
 */
export function namespaceCommand<const T extends string, C extends object, R = Nothing>(
  definition: NamespaceCommand<T, C, R>,
): CommandHandler<T, C, R> {
  return defineCommand<T, C, R>({
    ...definition,
    apply: (context: ApplyContext, command) => {
      const tx = new NamespaceTransaction(context)
      const result = definition.apply(tx, withAuthor(command, context), context)
      tx.quotas.check()
      tx.writeChangeNote()
      tx.save()
      for (const change of changesOf(tx)) context.view.changes.push(change)
      return result
    },
  })
}

function withAuthor<C extends object>(command: C, { rights }: ApplyContext): C {
  const { by } = command as { by?: string }
  return by && by !== UNDO_AUTHOR && rights?.author ? { ...command, by: rights.author } : command
}
