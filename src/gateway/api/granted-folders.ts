/** The folders to which people, devices and tokens are limited. Without its folder, a person would see an empty drive. */

import { DpsError, toDpsError } from '../../base/index.js'
import { checkPaths } from '../../metadata/index.js'
import type { NamespaceFiles } from '../services.js'
import type { ServiceOptions } from './api-call.js'

export type FolderMaker = Pick<NamespaceFiles, 'stat' | 'mkdir'>

export interface FolderSurvey {
  /** The paths at which a folder can be created. A bucket counts as the folder with its name. */
  missing: string[]
  /** The paths that are a file or symlink, or below one. */
  blocked: string[]
}

/** @throws INVALID_ARGUMENT for a path that no folder can have */
export async function surveyFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<FolderSurvey> {
  if (paths.length > 0) checkPaths(paths)
  const survey: FolderSurvey = { missing: [], blocked: [] }
  for (const path of paths.filter((path) => path !== '/')) {
    try {
      if ((await namespace.stat(path, options)).kind !== 'directory') survey.blocked.push(path)
    } catch (error) {
      const { code, reason } = toDpsError(error)
      if (code === 'FAILED_PRECONDITION') survey.blocked.push(path)
      else if (code !== 'NOT_FOUND') throw error
      else if (reason !== 'IS_BUCKET') survey.missing.push(path)
    }
  }
  return survey
}

/** Returns the paths that are missing. @throws INVALID_ARGUMENT if one of them can't become a folder */
export async function checkFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<string[]> {
  const { missing, blocked } = await surveyFolders(namespace, paths, options)
  if (blocked.length === 0) return missing
  throw new DpsError('INVALID_ARGUMENT', `${blocked[0]} can't be a folder: a file is in the way`, {
    hint: 'choose another folder, or rename the file',
  })
}

/** Call it after the rights were saved, so that a refused request leaves no folders behind. */
export async function createFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<void> {
  for (const path of paths) {
    await namespace.mkdir(path, { parents: true }, options).catch((cause) => {
      const { code, message } = toDpsError(cause)
      const text = `the rights are saved, but the folder ${path} was not created: ${message}`
      throw new DpsError(code, text, { cause })
    })
  }
}
