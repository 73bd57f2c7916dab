import {
  type ApplyContext,
  COMMAND_NUMBERS,
  type CommandHandler,
  defineCommand,
} from '../../machine/index.js'
import { UNDO_AUTHOR } from '../limits.js'
import { changesOf } from './changes.js'
import { NamespaceDraft } from './draft.js'

interface NamespaceHandler<C extends { type: string }, R>
  extends Omit<CommandHandler<C, R>, 'tag' | 'apply'> {
  apply(draft: NamespaceDraft, command: C, context: Pick<ApplyContext, 'proposer'>): R
}

/** Defines a command that works on a `NamespaceDraft`. It is written to the state unless `apply` throws. */
export function namespaceCommand<C extends { type: keyof typeof COMMAND_NUMBERS }, R>(
  handler: NamespaceHandler<C, R>,
): CommandHandler<C, R> {
  return defineCommand<C, R>({
    ...handler,
    tag: COMMAND_NUMBERS[handler.type],
    apply: (context: ApplyContext, command) => {
      const draft = new NamespaceDraft(context)
      const result = handler.apply(draft, withAuthor(command, context), context)
      draft.quotas.check()
      draft.note()
      draft.save()
      for (const change of changesOf(draft)) context.view.changes.push(change)
      return result
    },
  })
}

function withAuthor<C extends object>(command: C, { rights }: ApplyContext): C {
  const { by } = command as { by?: string }
  return by && by !== UNDO_AUTHOR && rights?.author ? { ...command, by: rights.author } : command
}
