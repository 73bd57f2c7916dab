/**
 * Questions of sync about mass changes, their answers, and the commands that change them. Pure.
 *
 * The changes of a question are final, so an answer to its id holds for exactly what the person has seen.
 */

import { type AbortOptions, DAY_MS, DpsError, plural, WriteScope } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { QuestionedChanges, QuestionRecord } from '../../wire/state/types.js'
import {
  type Draft,
  defineCommand,
  type Getter,
  keyOf,
  PREFIX,
  recordCodec,
  type View,
  withValues,
} from '../machine/index.js'
import { isInScope } from '../namespace/index.js'
import { listRecords, readToken } from './records.js'

export const QUESTION_RECORDS = recordCodec('questions', wire.QuestionRecords)
const CHANGES = recordCodec('the changes of a question', wire.QuestionedChanges)

/** A computer that is off for longer asks for itself. A pair that still waits repeats its question. */
const KEPT_MS = 30 * DAY_MS
/** The most open questions of one person's devices, and the most answers to them. No quota counts these records. */
const QUESTIONS_MAX = 32
/** The most open questions of one device, so that it doesn't displace those of others. */
const OF_ONE_MAX = 8

/** The questions of all users, by name. '' is the owner. */
export function listQuestions(
  view: View,
  options?: AbortOptions,
): Promise<[user: string, questions: readonly QuestionRecord[]][]> {
  const decode = QUESTION_RECORDS.decode
  return listRecords(view, PREFIX.questions, (user, bytes) => [user, decode(bytes)], options)
}

export function readQuestionedChanges(state: Getter, id: string): QuestionedChanges {
  const found = state.get(keyOf(PREFIX.questionedChanges, id))?.record(CHANGES)
  return found ?? { places: [], fingerprints: '' }
}

export function hasQuestionExpired({ atMs }: QuestionRecord, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) >= KEPT_MS
}

export function noQuestion(): DpsError {
  return new DpsError('NOT_FOUND', 'this question was answered or has changed meanwhile')
}

export function removeQuestionsIf(
  view: Draft,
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

/** Saves it as the newest. Beyond the limits, the oldest of its kind go: a question never displaces an answer. */
function putQuestion(view: Draft, user: string, question: QuestionRecord): void {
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
      throw new DpsError('INVALID_ARGUMENT', 'a question must list changes, and only in its folder')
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
    // A stolen laptop must not approve deletions, nor may a token that it has made.
    if (caller !== undefined && caller.kind !== 'user') {
      throw new DpsError('PERMISSION_DENIED', 'only a person can answer, not a device or a token', {
        hint: 'log in to the web app, and open Devices',
      })
    }
    const question = findQuestion(view, user, id)
    if (question === undefined || question.choice) throw noQuestion()
    const writable = rights && new WriteScope(rights)
    if (writable && !readQuestionedChanges(view, id).places.every(({ path }) => writable.has(path)))
      throw new DpsError('PERMISSION_DENIED', 'you may not change all of these files')
    putQuestion(view, user, { ...question, choice, atMs: timeMs })
    return {}
  },
})

/** Unknown ids are ignored. */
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
