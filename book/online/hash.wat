;; Hashes one page of the emulator's memory, so that the online book can find the pages that changed since it last saved.
;; All of the memory is read while the machine waits, and JavaScript has no fast 64-bit arithmetic.
(module
  (import "emulator" "memory" (memory 1))

  ;; Returns whether the 4096 bytes at an address are all zero. v86 needs SIMD too.
  (func $isZero (param $at i32) (result i32)
    (local $end i32)
    (local.set $end (i32.add (local.get $at) (i32.const 4096)))

    (loop $lines
      (v128.or
        (v128.or (v128.load (local.get $at)) (v128.load offset=16 (local.get $at)))
        (v128.or (v128.load offset=32 (local.get $at)) (v128.load offset=48 (local.get $at))))
      (if (v128.any_true) (then (return (i32.const 0))))
      (br_if $lines (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 64))) (local.get $end))))

    (i32.const 1))

  ;; Returns 53 bits of a hash of the 4096 bytes at an address. Two lanes use the round function of XXH64.
  (func (export "hashPage") (param $at i32) (result f64)
    (local $end i32) (local $a i64) (local $b i64)
    ;; Most of the memory is unused, and comparing is several times faster than hashing.
    (if (call $isZero (local.get $at)) (then (return (f64.const 0))))

    (local.set $end (i32.add (local.get $at) (i32.const 4096)))
    (local.set $a (i64.const 1))
    (local.set $b (i64.const 2))

    (loop $words
      (local.set $a (i64.add (local.get $a) (i64.mul (i64.load (local.get $at)) (i64.const 0xc2b2ae3d27d4eb4f))))
      (local.set $b (i64.add (local.get $b) (i64.mul (i64.load offset=8 (local.get $at)) (i64.const 0xc2b2ae3d27d4eb4f))))
      (local.set $a (i64.mul (i64.rotl (local.get $a) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (local.set $b (i64.mul (i64.rotl (local.get $b) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (br_if $words (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))

    (f64.convert_i64_u (i64.shr_u (i64.xor (local.get $a) (i64.rotl (local.get $b) (i64.const 32))) (i64.const 11)))))
