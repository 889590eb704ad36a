use rquickjs::{Context, Module, Runtime};

use super::*;

/// Sources, each with the value that it exports as `it`.
const CASES: [(&str, &str); 17] = [
    (
        "namespace N { export type X = 1 }\ninterface I {}\nexport default I\nexport const it: N.X = 1",
        "1",
    ),
    (
        "interface A { a: 1 }\ntype B<T> = T[]\ndeclare const c: 1\nexport const it: B<number> = [1]",
        "1",
    ),
    (
        "const f = <T,>(a: T, b?: number, ...c: T[]): T => a; export const it = f<string>('é')!",
        "é",
    ),
    (
        "const f = (a: number): {\n a: number\n} => ({ a }); export const it = f(2).a",
        "2",
    ),
    (
        "function f() { return <\nT>(a: T) => a }\nexport const it = f()(3)",
        "3",
    ),
    (
        "let n = 4 as number\n;[n] = [n]\nconst m = n as number\n(() => 0)()\nexport const it = m",
        "4",
    ),
    (
        "let n = 5\ntype A = 1\n(n as number)++\nexport const it = n",
        "6",
    ),
    (
        "function f(a: 1): 1\nfunction f(this: void, a /* ? */?: number) { return a }\nexport const it = f(1)",
        "1",
    ),
    (
        "abstract class A<T> { abstract f(): T; abstract x: T; protected static readonly y?: number = 7 }\nexport const it = A.y",
        "7",
    ),
    (
        "class A extends Array<number> implements Iterable<number>, Object { declare length: number; [k: string]: any }\nexport const it = new A(2).length",
        "2",
    ),
    (
        "class A { a = 1\n private ['b']!: number\n public f?<T>(): number { return 8 } }\nexport const it = new A().f!()",
        "8",
    ),
    (
        "import type { A } from 'a'\nimport { B, type C } from 'b'\nlet b!: B\nexport type { A }\nexport const it = typeof b",
        "undefined",
    ),
    (
        "interface A {}\nconst it = { a: 9 } satisfies A\nexport { A, type A as B, it }",
        "[object Object]",
    ),
    (
        "let it = 0\ntry { throw 1 } catch (e: unknown) { it = e as any as number }\nexport { it }",
        "1",
    ),
    (
        "if (false) type: 1\nexport const it = `${(1 + 1 as number) * 5}: string`",
        "10: string",
    ),
    (
        "export default abstract class { private static a = 1 }\nexport const it = (null as { a?: 1 } | null)?.a! ?? 11",
        "11",
    ),
    (
        "declare module 'a' { const a: 1 }\ndeclare global { var g: 1 }\nexport declare function f(): void\nexport const it = 12",
        "12",
    ),
];

#[test]
fn stripping_types_preserves_behavior_and_source_positions() {
    let runtime = Runtime::new().unwrap();
    for (source, expected) in CASES {
        let javascript =
            to_javascript("a.test.ts", source).unwrap_or_else(|error| panic!("{source}: {error}"));
        assert!(
            javascript
                .split('\n')
                .map(str::len)
                .eq(source.split('\n').map(str::len))
        );
        let found = Context::full(&runtime).unwrap().with(|context| {
            let run = || {
                let (module, done) = Module::declare(context.clone(), "a", &*javascript)?.eval()?;
                done.finish::<()>()?;
                module.get::<_, rquickjs::Coerced<String>>("it")
            };
            run().map_or_else(|error| rkv_script::explain(&context, &error), |it| it.0)
        });
        assert_eq!(found, expected, "{javascript}");
    }
}

#[test]
fn errors_report_their_line_and_column() {
    for (source, expected) in [
        ("const é = ;", "2:11: SyntaxError"),
        ("let a; let a", "2:12: SyntaxError"),
        ("export enum A { B }", "2:8: `enum`"),
        ("namespace A { export const a = 1 }", "2:1: `namespace`"),
        (
            "class A { constructor(private a: 1) {} }",
            "2:23: a parameter",
        ),
        ("const f = () => <object>{ a: 1 }", "2:17: `<Type>value`"),
        (
            "let id = 0; class A { id = ++id }",
            "2:30: a function changes `id`",
        ),
        // Without the cast, this would multiply first.
        ("const a = 1 + 2 as number * 3", "2:26: SyntaxError"),
        (
            "let count = 0; count++; const f = () => ++count",
            "2:43: a function changes `count`",
        ),
    ] {
        let error = to_javascript("a.ts", &format!("// first\r\n{source}")).unwrap_err();
        assert!(error.starts_with(&format!("a.ts:{expected}")), "{error}");
    }
    to_javascript(
        "a.js",
        "// @rkv-allow-state\nlet cache; const f = () => cache ??= 1",
    )
    .unwrap();
}

/// Joins pieces of the cases at random. All that is accepted must be JavaScript.
#[test]
fn randomly_mutated_sources_are_refused_or_stripped_to_valid_javascript() {
    let (mut random, mut accepted) = (fastrand::Rng::with_seed(1), 0);
    let words: Vec<&str> = CASES
        .iter()
        .flat_map(|it| it.0.split_inclusive([' ', '\n', '(', ':']))
        .collect();
    for _ in 0..5_000 {
        let mut own: Vec<&str> = random
            .choice(CASES)
            .unwrap()
            .0
            .split_inclusive([' ', '\n', '(', ':'])
            .collect();
        let at = random.usize(..own.len());
        own.splice(
            at..at + random.usize(..2),
            random.bool().then(|| *random.choice(&words).unwrap()),
        );
        let source = own.concat();
        let Ok(javascript) = to_javascript("a.test.ts", &source) else {
            continue;
        };
        let allocator = Allocator::default();
        let parsed = Parser::new(&allocator, &javascript, SourceType::mjs()).parse();
        // In TypeScript, a name can be exported twice: as a type, and as a value.
        let error = expect_none(&parsed.diagnostics)
            .err()
            .filter(|it| !it.1.contains("Duplicated export"));
        assert_eq!(error, None, "{source}\n{javascript}");
        accepted += 1;
    }
    assert!(accepted > 1_000, "{accepted}");
}
