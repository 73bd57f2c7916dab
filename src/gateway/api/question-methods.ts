/**
 * The `DeviceService` methods for confirming mass changes: a sync pair asks a question, and a user
 * answers it once for all computers.
 */

import { randomBytes } from 'node:crypto'
import type { DeviceService } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { commonPaths, noQuestion, plainPath } from '../../metadata/index.js'
import { canSee, OWNER, type Principal } from '../access/principal.js'
import type { DeviceControl, QuestionControl, UserControl } from '../services.js'
import type { ApiCall } from './api-call.js'
import { noPaths, requestPath, type ServiceMethods } from './methods.js'
import { ownTokens } from './own-tokens.js'
import { KIB, LISTING_SIZE } from './sizes.js'

interface QuestionComponents {
  people: Pick<UserControl, 'token' | 'tokens'>
  devices: Pick<DeviceControl, 'ownId'>
  questions: QuestionControl
}

type QuestionMethods = Pick<
  ServiceMethods<typeof DeviceService>,
  'askQuestion' | 'listQuestions' | 'answerQuestion' | 'readAnswers'
>

/**
 * Maximum size, in bytes, of a request to confirm a mass change. This is enough for the
 * fingerprints and a hundred long paths.
 */
const QUESTION_BYTES_MAX = 320 * KIB

/**
 * Returns the id of the device or node whose sync pairs the caller represents.
 *
 * @throws PERMISSION_DENIED if the caller is neither a device nor the node's owner
 */
export function computerOf(
  principal: Principal,
  { people, devices }: Omit<QuestionComponents, 'questions'>,
): string {
  if (principal === OWNER) return devices.ownId()
  const { token = '', name } = principal
  if (people.token(token)?.device === 'joined') return token
  throw new DpsError('PERMISSION_DENIED', `${name} is not a device`)
}

/**
 * Implements the methods that ask, list and answer questions about mass changes, and that return
 * the answers to sync pairs.
 */
export function questionMethods(components: QuestionComponents): QuestionMethods {
  const { people, questions } = components
  const visible = async (call: ApiCall) => {
    const { principal, options } = call
    if (principal.verbs.has('manage')) return await questions.open(() => true, options)
    const own = new Set((await ownTokens(people, call)).map(({ id }) => id))
    const found = await questions.open((asker) => own.has(asker), options)
    return found.filter(({ places }) => places.every(({ path }) => canSee(principal, path)))
  }
  return {
    askQuestion: {
      // Read-only devices may ask too, because they need confirmation before deleting their local
      // copies.
      verb: 'read',
      paths: ({ path, places }) => [path, ...places.map((place) => place.path)],
      isScoped: true,
      size: { requestBytesMax: QUESTION_BYTES_MAX },
      async run(
        { pair, path, isInDrive, changesId, fingerprints, ...request },
        { principal, options },
      ) {
        const own = { id: randomBytes(8).toString('hex'), asker: computerOf(principal, components) }
        const question = { ...own, pair, path: plainPath(path), isInDrive, changesId, atMs: 0 }
        const places = request.places.map(({ path, isFolder, removed, replaced }) => {
          return { path: plainPath(path), isFolder, removed, replaced }
        })
        const changes = { places, fingerprints, encrypted: request.encrypted }
        await questions.change({ type: 'askQuestion', question, changes }, options)
        return {}
      },
    },
    listQuestions: {
      verb: 'read',
      paths: noPaths,
      size: LISTING_SIZE,
      async run(_, call) {
        const found = await visible(call)
        return { questions: found.map((question) => ({ ...question, askedAtMs: question.atMs })) }
      },
    },
    answerQuestion: {
      // The command itself checks the paths, and that the caller is a human user.
      verb: 'write',
      paths: noPaths,
      async run({ id, choice }, call) {
        if (choice === '')
          throw new DpsError('INVALID_ARGUMENT', 'the answer does not specify a choice')
        const { user } = (await visible(call)).find((question) => question.id === id) ?? {}
        if (user === undefined) throw noQuestion()
        await questions.change({ type: 'answerQuestion', user, id, choice }, call.options)
        return {}
      },
    },
    readAnswers: {
      verb: 'read',
      paths: requestPath,
      isScoped: true,
      size: { answerBytes: QUESTION_BYTES_MAX },
      run: ({ path, knownIds }, { principal, options }) =>
        questions.answers(commonPaths([plainPath(path)], principal.paths), knownIds, options),
    },
  }
}
