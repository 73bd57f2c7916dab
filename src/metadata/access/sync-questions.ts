/**
 * Reads and updates the confirmation questions that sync asks before a mass change. The caller is
 * responsible for access control.
 */

import type { AbortOptions, WallClock } from '../../base/index.js'
import type { ExecuteOptions, Metadata } from '../client/index.js'
import type { CommandOf } from '../commands/index.js'
import { commonPaths, leadsToScope, type Scope } from '../namespace/index.js'
import {
  computerWithId,
  hasQuestionExpired,
  isAsking,
  type ListedPlace,
  listQuestions,
  type QuestionRecord,
  readDevice,
  readQuestionedChanges,
} from '../users/index.js'

export interface SyncQuestionsComponents {
  metadata: Pick<Metadata, 'read' | 'execute'>
  /** The cluster clock. */
  clock: WallClock
}

interface OpenQuestion extends QuestionRecord {
  user: string
  computer: string
  places: readonly ListedPlace[]
  encrypted: number
}

/**
 * Lists and updates the questions that sync asks before a mass change, and the users' answers to
 * them. Expired questions are ignored.
 */
export class SyncQuestions {
  readonly #components: SyncQuestionsComponents

  constructor(components: SyncQuestionsComponents) {
    this.#components = components
  }

  /**
   * Returns the unanswered questions that a device or node is still waiting on.
   * @param isShown decides, given the id of a device or node, whether to include its questions
   */
  async open(
    isShown: (asker: string) => boolean,
    options: AbortOptions = {},
  ): Promise<OpenQuestion[]> {
    const { view, questions } = await this.#read(options)
    return questions.flatMap((question) => {
      const { id, choice, asker, path } = question
      const isOpen = !choice && isShown(asker) && isAsking(readDevice(view, asker), path)
      const computer = isOpen && computerWithId(view, asker)
      if (!computer) return []
      const { places, encrypted = 0 } = readQuestionedChanges(view, id)
      return { ...question, computer: computer.name, places, encrypted }
    })
  }

  /**
   * Yields the answers that affect the given folders, oldest first. The files and folders listed in
   * each answer are restricted to those folders.
   *
   * @param knownIds ids of answers or change sets that the caller already knows. Matching answers
   *   are skipped
   */
  async *answers(folders: Scope, knownIds: readonly string[], options: AbortOptions = {}) {
    const { view, questions } = await this.#read(options)
    for (const { id, path, changesId, choice } of questions.sort((a, b) => a.atMs - b.atMs)) {
      const isKnown = knownIds.includes(id) || knownIds.includes(changesId)
      if (!choice || isKnown || !leadsToScope(folders, path)) continue
      const { places: all, fingerprints } = readQuestionedChanges(view, id)
      const places = all.flatMap((place) =>
        commonPaths([place.path], folders).map((path) => ({ ...place, path })),
      )
      if (places.length > 0) yield { id, changesId, choice, places, fingerprints }
    }
  }

  /**
   * Executes a command that asks or answers a question about a mass change. Fails with the same
   * errors as {@link MetadataClient.execute}.
   */
  async change(
    command: CommandOf<'askQuestion' | 'answerQuestion'>,
    options?: ExecuteOptions,
  ): Promise<void> {
    await this.#components.metadata.execute(command, options)
  }

  async #read(options: AbortOptions) {
    const { metadata, clock } = this.#components
    const view = await metadata.read(options)
    const questions = (await listQuestions(view, options))
      .flatMap(([user, own]) => own.map((question) => ({ ...question, user })))
      .filter((question) => !hasQuestionExpired(question, clock.now()))
    return { view, questions }
  }
}
