# Verifies the backup on stdin, for a machine without the program simple-kv. Prints how many records the backup has, or fails
# with the reason. docs/internals/files.md has the format.
#
# Bash is too slow for the checksums. Perl comes with most systems, but without xxHash, so this file has the part of XXH3-64
# that entries need: seed 0, and more than 16 bytes.
use strict;
use warnings;
use integer; # 64 bits that wrap around; >> keeps the sign

my $SECRET = pack 'H*', join '', qw(
    b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671f
    cb79e64eccc0e578825ad07dccff7221b8084674f743248ee03590e6813a264c
    3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8
    a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364
    eac5ac8334d3ebc3c581a0fffa1363eb170ddd51b7f0da49d316552629d4689e
    2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e
);
my @PRIME32 = unpack 'N*', pack 'H*', '9e3779b185ebca77c2b2ae3d';
my @PRIME64 = unpack 'q>*', pack 'H*', '9e3779b185ebca87c2b2ae3d27d4eb4f165667b19e3779f985ebca77c2b2ae6327d4eb2f165667c5';
my $AVALANCHE = unpack 'q>', pack 'H*', '165667919e3779f9';
my $LOW = 0xffffffff;
my $ENTRY_BYTES_MAX = 536_936_491;

sub avalanche {
    my ($hash) = @_;
    $hash = ($hash ^ ($hash >> 37 & 0x7ffffff)) * $AVALANCHE;
    return $hash ^ ($hash >> 32 & $LOW);
}

# Multiplies the two halves of each 16 bytes to 128 bits, folds each product to 64 bits, and returns their sum.
sub mix {
    my @words = unpack 'V*', $_[0];
    my $sum = 0;
    while (my ($x_low, $x_high, $y_low, $y_high) = splice @words, 0, 4) {
        my ($low, $middle) = ($x_low * $y_low, $x_high * $y_low);
        my $cross = ($low >> 32 & $LOW) + ($middle & $LOW) + $x_low * $y_high;
        $sum += ($cross << 32 | $low & $LOW) ^ (($middle >> 32 & $LOW) + ($cross >> 32 & $LOW) + $x_high * $y_high);
    }
    return $sum;
}

sub accumulate {
    my ($lanes, $stripe, $secret_offset) = @_;
    my @values = unpack 'q<8', $stripe;
    my @keyed = unpack 'V16', $stripe ^ substr $SECRET, $secret_offset, 64;
    $lanes->[$_] += $values[$_ ^ 1] + $keyed[2 * $_] * $keyed[2 * $_ + 1] for 0 .. 7;
    return;
}

# Reduces more than 240 bytes to 64.
sub condense {
    my ($data) = @_;
    my @lanes = ($PRIME32[2], @PRIME64[0 .. 3], $PRIME32[1], $PRIME64[4], $PRIME32[0]);
    my @scramble = unpack 'q<8', substr $SECRET, 128;
    for my $stripe (0 .. (length($data) - 1) / 64 - 1) {
        accumulate(\@lanes, substr($data, 64 * $stripe, 64), 8 * ($stripe % 16));
        next if $stripe % 16 != 15;
        $lanes[$_] = ($lanes[$_] ^ ($lanes[$_] >> 47 & 0x1ffff) ^ $scramble[$_]) * $PRIME32[0] for 0 .. 7;
    }
    accumulate(\@lanes, substr($data, -64), 121);
    return pack 'q<8', @lanes;
}

sub checksum {
    my ($data) = @_;
    my $size = length $data;
    my $hash = $size * $PRIME64[0];
    if ($size <= 128) {
        my $ends = '';
        $ends .= substr($data, 16 * $_, 16) . substr($data, -16 * ($_ + 1), 16) for 0 .. ($size - 1) / 32;
        $hash += mix($ends ^ substr $SECRET, 0, length $ends);
    } elsif ($size <= 240) {
        my $middle = $size / 16 * 16 - 128;
        $hash = avalanche($hash + mix(substr($data, 0, 128) ^ substr $SECRET, 0, 128));
        $hash += mix(substr($data, 128, $middle) ^ substr $SECRET, 3, $middle);
        $hash += mix(substr($data, -16) ^ substr $SECRET, 119, 16);
    } else {
        $hash += mix(condense($data) ^ substr $SECRET, 11, 64);
    }
    return avalanche($hash) & $LOW;
}

my ($offset, $records) = (0, 0);

sub take {
    my ($size) = @_;
    defined read(STDIN, my $data, $size) or die "cannot read the backup: $!\n";
    length $data == $size or die "the backup is cut off or damaged at offset $offset\n";
    return $data;
}

sub damaged { die "the backup is damaged at offset $offset\n" }

binmode STDIN;
my ($header, $header_checksum) = unpack 'a60 V', take(64);
checksum($header) == $header_checksum or damaged();
unpack('x12 V', $header) != 1 or die "this is not a backup, but a segment of a journal\n";
$offset = 64;
for (my $ended = 0; !$ended;) {
    my ($checksum, $entry) = unpack 'V a8', take(12);
    my ($rest, $key_bytes, $flags, $mark_type) = unpack 'V v C C', $entry;
    my $is_mark = $flags == 0x80;
    $rest += 16 + $key_bytes + ($flags & 2 ? 8 : 0) + ($flags & 4 ? 8 : 0) if !$is_mark;
    damaged() if 12 + $rest > $ENTRY_BYTES_MAX || $is_mark && $rest < 40;
    $entry .= take($rest);
    checksum($entry) == $checksum or damaged();
    if ($is_mark) { # it shows whether whole entries are missing
        my ($position, $records_before) = unpack 'x8 q< x16 q<', $entry;
        damaged() if $position != $offset || $records_before != $records;
        $ended = $mark_type == 2;
    } else {
        $records++;
    }
    $offset += 12 + $rest;
}
eof STDIN or damaged();
print "$records\n";
