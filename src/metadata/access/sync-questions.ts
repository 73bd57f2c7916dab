/** Reads and changes the questions about mass changes. The caller checks who may see which. */

import type { AbortOptions, WallClock } from '../../base/index.js'
import type { ExecuteOptions, Metadata } from '../client/index.js'
import type { CommandOf } from '../commands/index.js'
import { leadsToScope, type Scope } from '../namespace/index.js'
import {
  commonPaths,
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
  /** The cluster's time. */
  clock: WallClock
}

interface OpenQuestion extends QuestionRecord {
  user: string
  computer: string
  places: readonly ListedPlace[]
  encrypted: number
}

export class SyncQuestions {
  readonly #components: SyncQuestionsComponents

  constructor(components: SyncQuestionsComponents) {
    this.#components = components
  }

  /** The unanswered questions of the computers that still wait. @param isShown gets the id of a device or node */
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
   * Yields the answers that concern some folders, the oldest first, with their places cut to these folders.
   *
   * @param knownIds the answers with these ids, or about the changes with these ids, are left out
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

  /** Rejects like {@link MetadataClient.execute}. */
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
