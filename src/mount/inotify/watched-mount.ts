/** Implements `mount --inotify`. See docs/internals/clients.md#events-for-inotify. */
import type { FileSystem } from '../file-system.js'
import type { FuseRequest } from '../protocol/request.js'
import type { Tree } from '../tree.js'
import { Actor } from './actor.js'
import { Announcer } from './announcer.js'

/** Wraps a file system, so that inotify watchers also learn of the changes that others make. */
export class WatchedMount {
  readonly #system: Pick<FileSystem, 'answer'>
  readonly #actor: Actor
  #announcer: Announcer | undefined

  /** @param folder the mount point, without symlinks */
  constructor(folder: string, system: Pick<FileSystem, 'answer'>) {
    this.#system = system
    this.#actor = new Actor(folder, system)
  }

  /** Returns the receiver for the change feed of `tree`. */
  announce(tree: Tree, onFailure: (error: unknown) => void): Announcer {
    this.#announcer = new Announcer(tree, this.#actor, onFailure)
    return this.#announcer
  }

  /** Handles a request. Every request of the mount must come through here. */
  answer(request: FuseRequest): ReturnType<FileSystem['answer']> {
    if (this.#actor.hasSent(request)) return this.#actor.answer(request)
    const reply = this.#system.answer(request)
    if (reply instanceof Promise) this.#announcer?.own.observe(request, reply)
    return reply
  }
}
