// The JSON of the API, whose fields api.go explains, and what main.js and the screens know of each other.

export interface Progress { done: number; total: number }

export interface Status {
  user: string; read_only: boolean; can_act: boolean; can_edit: boolean; now: string; read_at?: string;
  loading?: Progress; problem?: { since: string; text: string; cause: string }; unlisted?: string[]; actions: Action[];
}

export interface Counts {
  failed: number; open: number; unconfirmed: number; scheduled?: number; replayed: number; discarded: number; accepted: number;
}

export interface Cause {
  id: string; group: string; topic: string; reason: string; template: string; mixed: boolean; records: Counts;
  oldest?: string; next_due?: string; arrivals: number[];
}

export interface CausesResult {
  seen: number; topics: string[]; records: Counts; causes: Cause[]; chart_start: string; step_seconds: number;
}

export interface Query { cause: string; state: string; search: string; seen?: number }

export interface LetterRow {
  id: string; group: string; topic: string; reason: string; time?: string; state: string; accepted_late: boolean;
  failed_again: boolean; rounds: number; has_payload: boolean; preview?: { key: string; value: string; message: string };
}

export interface LettersResult {
  seen: number; newer: number; cause?: Cause; records: Counts; total: number; page: number; page_size: number;
  letters: LetterRow[]; search?: { running?: Progress; unchecked?: string[] };
}

export interface ShownData { format: string; schema_id?: number; text: string; bytes: number; cut: boolean; error?: string }
export interface LetterEvent { kind: string; user: string; time?: string; target?: string; edited?: boolean; note?: string }
export interface CopyState { place: string; state: string; text: string; failed_again?: string }

export interface LetterResult extends LetterRow {
  state_text: string; message: string; source: string; member: string; client_id: string; principal: string;
  attempts: number; hops: number; due?: string; key: ShownData; value: ShownData; headers: { name: string; value: ShownData }[];
  corrected?: ShownData; no_retry?: string; not_editable?: string;
  job_rounds: LetterRow[]; events: LetterEvent[]; copies: CopyState[];
}

export type ActionKind = 'replay' | 'discard';
export interface PrepareRequest { kind: ActionKind; ids?: string[]; query?: Query; value?: string }
export interface Skip { count: number; text: string; ids?: string[] }

export interface Action {
  id: string; kind: ActionKind; phase: 'checking' | 'ready' | 'running' | 'stopping' | 'done' | 'stopped' | 'failed';
  user: string; started_at?: string; ended_at?: string; progress: Progress; count: number; summary: string;
  warnings?: string[]; details?: string[]; skips?: Skip[]; error?: string; technical?: string[];
  edit?: { before: string; after: string };
}

/** Why a request has not got through: the server is gone, the login has expired, or the secret is wrong. */
export type Barrier = 'server' | 'login' | 'secret';

/** A response. With a barrier, it has only the error. */
export interface Answer<Result> { status?: Status; result?: Result; error?: string; barrier?: Barrier }

/** An action that the user has chosen. */
export interface Choice {
  request: PrepareRequest;
  /** Names the chosen dead letters. */
  subject: string;
  onStarted?: () => void;
  /** Shows a refusal in place of the dialog. */
  onRefused?: (error: string) => void;
}

/** What a screen needs beside its result. */
export interface Context {
  status: Status;
  /** The result is up to date. */
  isCurrent: boolean;
  canAct: boolean;
  choose(choice: Choice): void;
  redraw(): void;
  refresh(): void;
}

export interface Screen<Result> {
  load(): Promise<Answer<Result>>;
  title(result: Result): string;
  draw(result: Result, context: Context): HTMLElement;
  /** Tells whether the result is about to change. */
  isBusy?(result: Result): boolean;
}
