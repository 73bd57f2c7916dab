/**
 * Gets a vault's location, credentials and recovery words from the user. Secrets are never taken as
 * arguments, because other users can see a process's arguments.
 */

import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { toDpsError } from '../../base/index.js'
import { localError } from '../../localfs/index.js'
import type { VaultLogin } from '../../vault/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { answerTo, isInteractive } from '../questions.js'

const WORDS = 24
const WORDS_CHARS_MAX = 4096

/**
 * Returns the vault's location, endpoint, region and CA certificate as given on the command line. A
 * local folder is resolved to an absolute path.
 */
export async function givenAddress({ io }: CommandContext, location: unknown, options: Options) {
  const { endpoint, region, endpointCa } = options as Record<string, string | undefined>
  const ca =
    endpointCa &&
    (await readFile(resolve(io.cwd, endpointCa), 'utf8').catch((error) =>
      Promise.reject(localError(endpointCa, error)),
    ))
  if (location === '')
    throw usageError('the location is empty', 'specify s3://BUCKET/PREFIX or a folder')
  // A single letter before a colon is a Windows drive letter, not a URL scheme.
  const isFolder = typeof location === 'string' && !/^[a-z][a-z\d]+:/i.test(location)
  if (isFolder && (endpoint || region || ca)) {
    throw usageError(
      `${location} is a folder, so an endpoint or region can't be used with it`,
      'to use a bucket, specify it as s3://BUCKET/PREFIX',
    )
  }
  return {
    location: isFolder ? resolve(io.cwd, location) : (location as string | undefined),
    endpoint,
    region,
    ca,
  }
}

/**
 * Returns the address and credentials of a vault. Values that are not given as flags are taken from
 * the standard AWS environment variables.
 */
export async function accessOf(context: CommandContext, given: unknown, options: Options) {
  const { env } = context.io
  const { location = '', endpoint, region, ca = '' } = await givenAddress(context, given, options)
  if (!location.startsWith('s3://'))
    return { location, endpoint: '', region: '', ca: '', login: undefined }
  return {
    location,
    endpoint: endpoint ?? env.AWS_ENDPOINT_URL_S3 ?? env.AWS_ENDPOINT_URL ?? '',
    region: region ?? env.AWS_REGION ?? env.AWS_DEFAULT_REGION ?? '',
    ca,
    login: await readCredentials(context),
  }
}

/**
 * Returns the S3 credentials from the AWS environment variables, or prompts for them. Throws a
 * usage error if they are not set and there is no terminal.
 */
export async function readCredentials(context: CommandContext): Promise<VaultLogin> {
  const {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken,
  } = context.io.env
  if (accessKeyId && secretAccessKey)
    return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) }
  if (!isInteractive(context))
    throw usageError(
      'an S3 access key is required',
      'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    )
  return {
    accessKeyId: await answerTo(context, 'Access key ID: '),
    secretAccessKey: await answerTo(context, 'Secret access key (not shown): ', { isSecret: true }),
  }
}

/** Reads a vault's 24 recovery words from a prompt or from stdin. They may span several lines. */
export async function readRecoveryWords(context: CommandContext): Promise<string> {
  const isComplete = (text: string) =>
    (text.match(/\p{L}+/gu)?.length ?? 0) >= WORDS || text.length > WORDS_CHARS_MAX
  const words = await answerTo(context, `Enter the vault's ${WORDS} recovery words: `, {
    isComplete,
  })
  if (words !== '') return isInteractive(context) ? corrected(context, words) : words
  throw usageError(
    `the vault's ${WORDS} recovery words are required`,
    'type them at the prompt, or pass them on stdin',
  )
}

/**
 * Prompts the user to correct individual words until the words form a valid key, and returns them.
 */
async function corrected(context: CommandContext, text: string): Promise<string> {
  const { recipientOf } = await import('../../vault/index.js')
  const words: string[] = text.match(/\p{L}+/gu) ?? []
  for (;;) {
    try {
      await recipientOf(words.join(' '))
      return words.join(' ')
    } catch (error) {
      if (words.length !== WORDS) throw error
      const prompt = `${toDpsError(error).message}\nEnter the word's number and the correct word, as in "7 apple": `
      const [, number, word] = /^(\d+)\W+(\w+)$/.exec(await answerTo(context, prompt)) ?? []
      if (words[Number(number) - 1] === undefined) throw error
      words[Number(number) - 1] = word!
    }
  }
}
