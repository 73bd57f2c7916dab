/** Questions that an operation asks in a dialog. Only one of them is open at a time. */
import { Store } from './store'

/** An open question. Calling `answer` without an argument cancels it. */
export type Prompted<About, Reply> = About & { answer(reply?: Reply): void }

let answerOpen: (() => void) | undefined

/** Holds the open question of one kind, which `drive/prompts.tsx` displays. */
export class Prompt<About, Reply> extends Store<Prompted<About, Reply> | undefined> {
  constructor() {
    super(undefined)
  }

  /** Opens the dialog in place of any other question. Resolves to undefined if it is cancelled. */
  ask(about: About): Promise<Reply | undefined> {
    cancelPrompt()
    return new Promise((resolve) => {
      const answer = (reply?: Reply) => {
        if (answerOpen !== answer) return
        answerOpen = undefined
        this.set(undefined)
        resolve(reply)
      }
      answerOpen = answer
      this.set({ ...about, answer })
    })
  }
}

/** Returns whether a question is open, even if its dialog is still loading. */
export function isPrompting(): boolean {
  return answerOpen !== undefined
}

/** Cancels the open question, if there is one. */
export function cancelPrompt(): void {
  answerOpen?.()
}
