/**
 * Records the confirmation questions that sync asks before a mass change, along with their answers,
 * and defines the commands that change them. This module is pure.
 *
 * The changes listed in a question are immutable, so an answer to a question id applies to exactly
 * what the user saw.
 */

import { type AbortOptions, DAY_MS, DpsError, plural, WriteScope } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { QuestionedChanges, QuestionRecord } from '../../wire/state/types.js'
import { isInScope } from '../namespace/index.js'
import {
  defineCommand,
  type Getter,
  keyOf,
  PREFIX,
  recordCodec,
  type StateTransaction,
  type View,
  withValues,
} from '../state-machine/index.js'
import { listRecords, readToken } from './records.js'

export const QUESTION_RECORDS = recordCodec('questions', wire.QuestionRecords)
const CHANGES = recordCodec('the changes of a question', wire.QuestionedChanges)

/**
 * How long, in milliseconds, questions about mass changes and their answers are kept. A computer
 * that was offline for longer asks its own question, and a sync pair that is still waiting asks
 * again.
 */
const KEPT_MS = 30 * DAY_MS
/**
 * Maximum number of open questions across one user's devices. The same limit applies separately to
 * answers. These records do not count towards any quota.
 */
const QUESTIONS_MAX = 32
/**
 * Maximum number of open questions per device, so that one device can't evict the questions of
 * others.
 */
const OF_ONE_MAX = 8

/** Returns all questions, grouped by user name. The name '' stands for the owner. */
export function listQuestions(
  view: View,
  options?: AbortOptions,
): Promise<[user: string, questions: readonly QuestionRecord[]][]> {
  const decode = QUESTION_RECORDS.decode
  return listRecords(view, PREFIX.questions, (user, bytes) => [user, decode(bytes)], options)
}

/** Returns the changes that a question is about, or an empty set if the id is unknown. */
export function readQuestionedChanges(state: Getter, id: string): QuestionedChanges {
  const found = state.get(keyOf(PREFIX.questionedChanges, id))?.record(CHANGES)
  return found ?? { places: [], fingerprints: '' }
}

/**
 * Checks whether a question or answer has expired. A timestamp too far in the future also counts as
 * expired.
 */
export function hasQuestionExpired({ atMs }: QuestionRecord, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) >= KEPT_MS
}

/** Returns the NOT_FOUND error for a question that is no longer open. */
export function noQuestion(): DpsError {
  return new DpsError('NOT_FOUND', 'this question has already been answered, or it has changed')
}

/** Removes a user's questions that match a predicate, along with their recorded changes. */
export function removeQuestionsIf(
  view: StateTransaction,
  user: string,
  isRemoved: (question: QuestionRecord) => boolean,
): void {
  const before = readQuestions(view, user)
  const removed = before.filter(isRemoved)
  if (removed.length === 0) return
  for (const { id } of removed) view.delete(keyOf(PREFIX.questionedChanges, id))
  const kept = before.filter((question) => !removed.includes(question))
  if (kept.length === 0) view.delete(keyOf(PREFIX.questions, user))
  else view.putRecord(keyOf(PREFIX.questions, user), kept, QUESTION_RECORDS)
}

function readQuestions(state: Getter, user: string): readonly QuestionRecord[] {
  return state.get(keyOf(PREFIX.questions, user))?.record(QUESTION_RECORDS) ?? []
}

function findQuestion(state: Getter, user: string, id: string): QuestionRecord | undefined {
  return readQuestions(state, user).find((question) => question.id === id)
}

/**
 * Appends a question or answer to the user's list. If that exceeds a limit, the oldest record of
 * the same kind is evicted, so an open question never evicts an answer.
 */
function putQuestion(view: StateTransaction, user: string, question: QuestionRecord): void {
  const all = [...readQuestions(view, user).filter(({ id }) => id !== question.id), question]
  view.putRecord(keyOf(PREFIX.questions, user), all, QUESTION_RECORDS)
  const alike = all.filter(({ choice }) => !choice === !question.choice)
  const own = alike.filter(({ asker, choice }) => !choice && asker === question.asker)
  const beyond = own.length > OF_ONE_MAX ? own[0] : alike.at(-QUESTIONS_MAX - 1)
  removeQuestionsIf(view, user, ({ id }) => id === beyond?.id)
}

const askQuestion = defineCommand({
  type: 'askQuestion',
  tag: 232,
  request: wire.AskQuestion,
  check: ({ question, changes: { places } }) => {
    if (places.length === 0 || !places.every(({ path }) => isInScope([question.path], path)))
      throw new DpsError(
        'INVALID_ARGUMENT',
        'a question must list at least one change, and all changes must be inside its folder',
      )
  },
  audit: null,
  apply: ({ view, timeMs }, { question, changes }) => {
    const user = readToken(view, question.asker)?.user ?? ''
    removeQuestionsIf(
      view,
      user,
      ({ asker, pair, choice }) => asker === question.asker && pair === question.pair && !choice,
    )
    view.putRecord(keyOf(PREFIX.questionedChanges, question.id), changes, CHANGES)
    putQuestion(view, user, { ...question, choice: undefined, atMs: timeMs })
    return {}
  },
})

const answerQuestion = defineCommand({
  type: 'answerQuestion',
  tag: 233,
  request: wire.AnswerQuestion,
  audit: ({ user, id, choice }, before) => {
    const { places } = readQuestionedChanges(before, id)
    const counts = (['removed', 'replaced'] as const).map((kind) => {
      const files = places.reduce((sum, place) => sum + place[kind], 0)
      return files > 0 && `${plural(files, 'file')} ${kind}`
    })
    const { path } = findQuestion(before, user, id) ?? {}
    return { subject: withValues(choice, counts), path, isRoutine: true }
  },
  apply: ({ view, timeMs, caller, rights }, { user, id, choice }) => {
    // Neither a stolen laptop nor a token that it created may approve deletions.
    if (caller !== undefined && caller.kind !== 'user') {
      throw new DpsError(
        'PERMISSION_DENIED',
        'only a logged-in user can answer, not a device or a token',
        {
          hint: 'log in to the web app and open Devices',
        },
      )
    }
    const question = findQuestion(view, user, id)
    if (question === undefined || question.choice) throw noQuestion()
    const writable = rights && new WriteScope(rights)
    if (writable && !readQuestionedChanges(view, id).places.every(({ path }) => writable.has(path)))
      throw new DpsError(
        'PERMISSION_DENIED',
        "you don't have permission to change some of these files",
      )
    putQuestion(view, user, { ...question, choice, atMs: timeMs })
    return {}
  },
})

/** Removes questions by id. Unknown ids are ignored. */
const removeQuestions = defineCommand({
  type: 'removeQuestions',
  tag: 234,
  request: wire.RemoveQuestions,
  audit: null,
  apply: ({ view }, { user, ids }) => {
    removeQuestionsIf(view, user, ({ id }) => ids.includes(id))
    return {}
  },
})

export const QUESTION_COMMANDS = [askQuestion, answerQuestion, removeQuestions] as const
